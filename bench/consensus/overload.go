// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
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
				command := fmt.Sprint("overload ", callers, " ", 4*d.load, " ", callDeadline)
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

// A narrowRow is an overload on links of 10 Mbit/s.
type narrowRow struct {
	callers  int
	deadline time.Duration // zero: none
	crashes  bool          // another daemon is killed during the measurement, and starts again 2 s later
}

func (r narrowRow) String() string {
	name := fmt.Sprint("10 Mbit/s, ", r.callers, " callers, deadline ", r.deadline)
	if r.deadline == 0 {
		name = fmt.Sprint("10 Mbit/s, ", r.callers, " callers, no deadline")
	}
	if r.crashes {
		name += ", crash"
	}
	return name
}

// measureNarrowOverloads has the rows of Evensong for long deadlines and for changes of the ring.
func (d *deployments) measureNarrowOverloads(ctx context.Context) error {
	s := setting{Members: 3, Mbit: 10, ValueBytes: overloadBytes}
	network, err := s.network()
	defer network.Remove()
	if err != nil {
		return err
	}
	rows, crowds := []narrowRow{{10, 0, false}, {10, 0, true}}, []int{450, 2000}
	if !d.hasAllRows() {
		rows, crowds = nil, d.callers
	}
	for _, callers := range crowds {
		for _, deadline := range []time.Duration{time.Second, 5 * time.Second, 30 * time.Second, 0} {
			rows = append(rows, narrowRow{callers, deadline, false}, narrowRow{callers, deadline, true})
		}
	}
	systems, columns := []string{evensongName, portName}, []string{"Evensong", "through etcd's API"}
	for _, row := range rows {
		for round, i := range run.Turns(d.rounds, len(systems)) {
			err := d.withCluster(ctx, ownSystem(systems[i]), s, network, func(c *cluster) error {
				g, err := c.overloadNarrow(ctx, row, 20*d.load)
				if err == nil {
					d.bench.Say("%s, round %d of %d, %s: %.1f", row, round+1, d.rounds, systems[i], g.Succeeded)
					d.sheet.add(entry{Table: narrowTable, Row: row.String(), Column: columns[i],
						Values: []float64{g.Succeeded}, Beside: []float64{g.Failed}})
				}
				return err
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// overloadNarrow measures a row, and three times as long if it has a crash.
func (c *cluster) overloadNarrow(ctx context.Context, row narrowRow, d time.Duration) (goodput, error) {
	const downTime = 2 * time.Second
	var crash sync.WaitGroup
	var crashErr error
	if row.crashes {
		d *= 3
		crash.Go(func() {
			i := (c.first + 1) % len(c.Daemons)
			victim := c.Daemons[i]
			crashErr = run.Pause(ctx, warmTime(row.deadline)+d/30)
			c.members[i].program().Kill() // or it would move, and its copy of the map would need a third of a link
			victim.Kill()
			crashErr = cmp.Or(crashErr, run.Pause(ctx, downTime), victim.Start())
		})
	}
	command := fmt.Sprint("overload ", row.callers, " ", d, " ", row.deadline)
	reports, err := run.Reports[goodput](ctx, programs(c.members[c.first:][:1]), command)
	crash.Wait()
	if err != nil {
		return goodput{}, err
	}
	return reports[0], crashErr
}

// warmTime returns how long an overload lasts before it counts. Without a deadline, the daemon's timeout takes its place.
func warmTime(deadline time.Duration) time.Duration {
	return cmp.Or(deadline, 5*time.Second) + overloadWarm
}

// overload lets each caller put values, one after the other. A deadline of zero means none.
func (p *program) overload(ctx context.Context, callers int, d, deadline time.Duration) goodput {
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
				err := putInTime(ctx, p.store, p.keys[i%hotKeys:][:1], deadline)
				if err == nil {
					succeeded.Add(1)
					continue
				}
				failed.Add(1)
				if (deadline == 0 || time.Since(began) < deadline-refusedPause) && ctx.Err() == nil {
					refusal.CompareAndSwap(nil, &err)
					time.Sleep(refusedPause)
				}
			}
		})
	}
	time.Sleep(warmTime(deadline))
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
func putInTime(ctx context.Context, s store, keys []string, deadline time.Duration) error {
	if deadline == 0 {
		return s.put(ctx, keys, value)
	}
	ctx, cancel := context.WithTimeout(ctx, deadline)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		if m, isPlain := s.(*raftMember); isPlain && m.forwarder == nil { // it can bound the wait for its queue
			done <- m.raft.Apply(encode(keys, value), deadline).Error()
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
