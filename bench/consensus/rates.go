// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"

	"evensong/bench/run"
)

// load is what programs do in one measurement.
type load struct {
	what, command  string
	callers, batch int
}

var loads = []load{
	{"updates, one caller", "put", 1, 1},
	{"updates, 256 callers", "put", 256, 1},
	{"updates, 256 callers, ten in one", "put", 256, 10},
	{"reads of the newest value, one caller", "get", 1, 1},
	{"reads of the newest value, 256 callers", "get", 256, 1},
	{"reads of the newest value by lease, one caller", "lease", 1, 1}, // only Evensong has them
	{"reads of the own copy, one caller", "peek", 1, 1},
}

// rates compares the systems under load. All clusters run beside each other, one of them with a load.
func (b *bench) rates(ctx context.Context, s setting) error {
	var w *network
	if s.Trip > 0 {
		var err error
		w, err = newNetwork(s.Members, s.Trip/2)
		defer w.remove()
		if err != nil {
			return err
		}
	}
	var clusters []*cluster
	for _, system := range systems {
		b.Say("%v: starting %s", s, system)
		c, err := b.startCluster(ctx, system, s, w)
		defer c.stop()
		if err != nil {
			return err
		}
		clusters = append(clusters, c)
	}
	for round := range b.o.rounds {
		b.Say("%v: round %d of %d", s, round+1, b.o.rounds)
		for _, l := range loads {
			for i := range clusters {
				c := clusters[(round+i)%len(clusters)] // each goes first in turn
				if l.command == "lease" && c.system != evensongName {
					continue
				}
				before := c.CPU()
				rate, err := b.rate(ctx, c, l)
				if err != nil {
					return fmt.Errorf("%s: %w", l.what, c.explain(err))
				}
				b.r.add(perSecond, l.what, s, c.system, rate/1000)
				if l.command == "put" && l.callers > 1 {
					each := (c.CPU() - before).Seconds() / (rate * (warm + b.o.load).Seconds())
					b.r.add(processor, l.what, s, c.system, each*1e6)
				}
			}
		}
	}
	return nil
}

// rate measures a load: updates or reads per second. All callers are in the leader's program, so that no update is
// forwarded. Evensong has no leader, and its programs share the callers.
func (b *bench) rate(ctx context.Context, c *cluster, l load) (sum float64, err error) {
	if err := c.findLeader(ctx); err != nil { // it can change on a busy machine
		return 0, err
	}
	members := c.members[c.first : c.first+1]
	if c.system == evensongName && l.callers > 1 {
		members = c.members
	}
	for i, m := range members {
		callers := (l.callers + i) / len(members)
		if err := m.program().Tell(fmt.Sprintf("%s %d %d %v", l.command, callers, l.batch, b.o.load)); err != nil {
			return 0, err
		}
	}
	rates, err := run.Reports[float64](ctx, programs(members), "")
	for _, rate := range rates {
		sum += rate
	}
	return sum, err
}
