// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"evensong/bench/run"
	"evensong/internal/cli/latency"
	"evensong/internal/testing/testcluster"
)

// load is what programs do in one measurement. It is a row of the tables.
type load struct {
	name, what, command string
	callers, batch      int      // without callers: one in each program that calls
	keys                int      // of all programs; zero: hotKeys for each program that calls
	kinds               []string // of the systems that run it
	best                []string // systems other than Evensong show their best result of these rows
	disk                bool     // it runs on disk, unless the flag -rows says otherwise
}

var (
	allKinds  = []string{evensongName, raftName, gatherName, etcdName, portName, leasedPortName}
	loneKinds = []string{evensongName, raftName, etcdName, portName, leasedPortName} // one caller has nothing to gather
	libraries = []string{evensongName, raftName, gatherName}                         // etcd has no such call, or answers too late
	grpcKinds = []string{etcdName, portName, leasedPortName}
	ownKind   = []string{evensongName}
)

const manyKeys = 90_000

var loads = []load{
	{"peek", "reads of the own copy, 1 caller", "peek", 1, 1, 0, loneKinds, nil, false},
	{"lease", "reads with WithLatest, 1 caller", "lease", 1, 1, 0, ownKind, []string{"get1"}, false},
	{"get1", "linearizable reads, 1 caller", "get", 1, 1, 0, loneKinds, nil, false},
	{"get", "linearizable reads, 256 callers", "get", 256, 1, 0, allKinds, nil, false},
	{"get64", "linearizable reads, 64 callers", "get", 64, 1, 0, grpcKinds, nil, false},
	{"put64", "updates, 64 callers", "put", 64, 1, 0, grpcKinds, nil, false},
	{"write", "transactions with one condition, 64 callers", "write", 64, 1, 0, grpcKinds, nil, false},
	{"watch", "watch events, 1,000 streams on 10 connections", "watch", 1, 1, 0, grpcKinds, nil, false},
	{"page", "pages of 500 keys, 4 callers", "page", 4, 1, 0, grpcKinds, nil, false},
	{"renew", "lease renewals, 64 streams", "renew", 64, 1, 0, grpcKinds, nil, false},
	{"put1", "updates, 1 caller", "put", 1, 1, 0, loneKinds, nil, true},
	{"put", "updates, 256 callers", "put", 256, 1, 0, allKinds, nil, true},
	{"json", "updates, 256 callers, default codec", "json", 256, 1, 0, ownKind, []string{"put"}, false},
	{"put4096", "updates, 4,096 callers", "put", 4096, 1, 0, libraries, nil, false},
	{"async", "updates that do not wait", "async", 0, 1, 0, libraries, []string{"async", "put", "put4096"}, false},
	{"txn", "values, 256 callers, ten in a transaction", "put", 256, 10, 0, allKinds, nil, true},
	{"do", "state machine with JSON, 256 callers", "do", 256, 1, 0, libraries, nil, false},
	{"keys", "updates, 256 callers, 90,000 keys", "put", 256, 1, manyKeys, allKinds, nil, false},
}

func loadNames() (names []string) {
	for _, l := range loads {
		names = append(names, l.name)
	}
	return names
}

// runs reports whether a system runs a load: for its own row, or for the best result in another row.
func (o *options) runs(l load, kind string, s setting) bool {
	return slices.Contains(l.kinds, kind) && slices.ContainsFunc(loads, func(row load) bool {
		return o.shows(row, s) && (row.name == l.name || kind != evensongName && slices.Contains(row.best, l.name))
	})
}

// shows reports whether the tables have a row in a setting.
func (o *options) shows(l load, s setting) bool {
	isForPort := slices.Equal(l.kinds, grpcKinds)
	if slices.Contains(o.rows, usualRows) {
		return (l.disk || !s.Disk) && !isForPort
	}
	return slices.Contains(o.rows, l.name) || isForPort && slices.Contains(o.rows, portRows)
}

// rates compares the systems under load.
func (b *bench) rates(ctx context.Context, s setting) error {
	var w *testcluster.Network
	if s.Trip > 0 {
		var err error
		w, err = testcluster.NewNetwork(s.Members)
		if err != nil {
			return err
		}
		defer w.Remove()
		err = w.Delay(s.Trip/2, latency.Nap)
		if err != nil {
			return err
		}
	}
	// Many keys get new clusters, because a large heap changes the cost of the other rows.
	if err := b.rounds(ctx, s, w, 0); err != nil {
		return err
	}
	return b.rounds(ctx, s, w, manyKeys)
}

// rounds runs the loads with so many keys. All clusters run beside each other, one of them with a load.
func (b *bench) rounds(ctx context.Context, s setting, w *testcluster.Network, keys int) error {
	runs := func(l load, kind string) bool { return l.keys == keys && b.o.runs(l, kind, s) }
	var clusters []*cluster
	for _, system := range b.o.systems {
		if !slices.ContainsFunc(loads, func(l load) bool { return runs(l, system.kind) }) {
			continue
		}
		b.Say("%v: starting %s", s, system.name)
		c, err := b.startCluster(ctx, system, s, w)
		defer c.stop()
		if err != nil {
			return err
		}
		clusters = append(clusters, c)
	}
	for _, c := range clusters { // an election must not disturb a measurement
		if err := c.findLeader(ctx); err != nil {
			return c.explain(err)
		}
		if c.hasDaemons() && c.kind != evensongName {
			b.Note("%s: clients call the daemon %s", c.name, c.Daemons[c.first].Name) // to find its profile
		}
	}
	for round := 0; round < b.o.rounds && clusters != nil; round++ {
		b.Say("%v: round %d of %d", s, round+1, b.o.rounds)
		for _, l := range loads {
			for i := range clusters {
				c := clusters[(round+i)%len(clusters)] // each goes first in turn
				if !runs(l, c.kind) {
					continue
				}
				if err := b.rate(ctx, c, l, s); err != nil {
					return fmt.Errorf("%s: %w", l.what, c.explain(err))
				}
			}
		}
	}
	return nil
}

// rate measures a load. All callers are in the leader's program, so that no update is forwarded. Evensong has no
// leader, and its programs share the callers.
func (b *bench) rate(ctx context.Context, c *cluster, l load, s setting) error {
	if err := c.findLeader(ctx); err != nil { // it can change on a busy machine
		return err
	}
	members := c.members[c.first : c.first+1]
	if c.kind == evensongName && l.callers != 1 {
		members = c.members
	}
	if _, err := run.Ask(ctx, programs(members), fmt.Sprint("keys ", max(hotKeys, l.keys/len(members)))); err != nil {
		return err
	}
	hasScene := scenes[l.command] != nil
	if hasScene {
		_, err := run.Ask(ctx, programs(members), fmt.Sprint("open ", l.command, " ", l.callers))
		if err != nil {
			return err
		}
	}
	server := members[0][1:]
	before := c.times()
	serverBefore := server.time()
	for i, m := range members {
		callers := max(1, (l.callers+i)/len(members))
		if err := m.program().Tell(fmt.Sprintf("%s %d %d %v", l.command, callers, l.batch, b.o.load)); err != nil {
			return err
		}
	}
	counts, err := run.Reports[count](ctx, programs(members), "")
	if err != nil {
		return err
	}
	serverTime := server.time() - serverBefore
	var all, most time.Duration
	for i, after := range c.times() {
		all, most = all+after-before[i], max(most, after-before[i])
	}
	var sum count
	for _, n := range counts {
		sum.Rate, sum.Total = sum.Rate+n.Rate, sum.Total+n.Total
	}
	b.r.add(perSecond, l.what, s, c.name, sum.Rate/1000)
	if slices.Contains(grpcKinds, c.kind) {
		b.r.add(called, l.what, s, c.name, serverTime.Seconds()*1e6/float64(sum.Total))
	}
	if l.callers != 1 || hasScene {
		b.r.add(busiest, l.what, s, c.name, most.Seconds()*1e6/float64(sum.Total))
		b.r.add(processor, l.what, s, c.name, all.Seconds()*1e6/float64(sum.Total))
	}
	if hasScene {
		_, err = run.Ask(ctx, programs(members), "close")
	}
	return err
}
