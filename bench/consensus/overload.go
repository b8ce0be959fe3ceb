// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"evensong/bench/run"
)

// In an overload, the link of one member is full, and its callers have deadlines. A write counts only if its caller
// gets the answer in time.

const (
	overloadMbit  = 100
	overloadBytes = 16_000 // of a value
	callDeadline  = time.Second
	// overloadWarm lets the queues fill after the first callers have given up.
	overloadWarm = 2 * time.Second
	// refusedPause is how long a caller rests after an error that has come before its deadline.
	refusedPause = 10 * time.Millisecond
)

var overloadCallers = []int{60, 300, 900}

// goodput has the calls that have ended in each second.
type goodput struct {
	Succeeded, Failed float64
	Refusal           string // the first error that has come before a deadline
}

// compareOverloads has a new cluster for each cell, because abandoned calls would still fill the link afterwards.
func (d *deployments) compareOverloads(ctx context.Context) error {
	s := setting{Members: 3, Mbit: overloadMbit, ValueBytes: overloadBytes}
	network, err := s.network()
	defer network.Remove()
	if err != nil {
		return err
	}
	systems := []system{ownSystem(evensongName), ownSystem(portName), d.etcd, ownSystem(raftName)}
	columns := []string{"Evensong", "through etcd's API", "etcd", "Raft"}
	for _, callers := range overloadCallers {
		row := fmt.Sprint(callers, " callers")
		for round, i := range run.Turns(d.rounds, len(systems)) {
			d.bench.Say("overload: %s, round %d of %d, %s", row, round+1, d.rounds, systems[i].name)
			err := d.withCluster(ctx, systems[i], s, network, func(c *cluster) error {
				command := fmt.Sprint("overload ", callers, " ", 4*d.load)
				reports, err := run.Reports[goodput](ctx, programs(c.members[c.first:][:1]), command)
				if err != nil {
					return err
				}
				g := reports[0]
				d.sheet.add(entry{Table: overloadTable, Row: row, Column: columns[i],
					Values: []float64{g.Succeeded}, Beside: []float64{g.Failed}})
				if g.Refusal != "" {
					d.bench.Note("%s, %s: %s", c.name, row, g.Refusal)
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// overload lets each caller put values, one after the other.
func (p *program) overload(ctx context.Context, callers int, d time.Duration) goodput {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var succeeded, failed atomic.Int64
	var refusal atomic.Pointer[error]
	var all sync.WaitGroup
	for i := range callers {
		all.Go(func() {
			time.Sleep(callDeadline * time.Duration(i) / time.Duration(callers)) // so that they do not give up together
			for ctx.Err() == nil {
				began := time.Now()
				err := putInTime(ctx, p.store, p.keys[i%hotKeys:][:1])
				if err == nil {
					succeeded.Add(1)
					continue
				}
				failed.Add(1)
				if time.Since(began) < callDeadline-refusedPause && ctx.Err() == nil {
					refusal.CompareAndSwap(nil, &err)
					time.Sleep(refusedPause)
				}
			}
		})
	}
	time.Sleep(callDeadline + overloadWarm)
	succeeded.Store(0)
	failed.Store(0)
	began := time.Now()
	time.Sleep(d)
	seconds := time.Since(began).Seconds()
	g := goodput{Succeeded: float64(succeeded.Load()) / seconds, Failed: float64(failed.Load()) / seconds}
	if err := refusal.Load(); err != nil {
		g.Refusal = (*err).Error()
	}
	cancel()
	all.Wait()
	return g
}

// putInTime gives up at the deadline, also with a library that takes no context.
func putInTime(ctx context.Context, s store, keys []string) error {
	ctx, cancel := context.WithTimeout(ctx, callDeadline)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		if m, isPlain := s.(*raftMember); isPlain && m.forwarder == nil { // it can bound the wait for its queue
			done <- m.raft.Apply(encode(keys, value), callDeadline).Error()
			return
		}
		done <- s.put(ctx, keys, value)
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
