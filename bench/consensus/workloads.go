// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"evensong/bench/run"
)

// A workload is a row in the tables of the deployments.
type workload struct {
	in                 setting
	writePercent, keys int
}

// usualWrites is the percentage of writes for the hot key, for lone callers, and for the first table of latencies.
const usualWrites = 5

func (w workload) String() string {
	text := fmt.Sprintf("%d members, %g ms, %d %%", w.in.Members, milliseconds(w.in.Trip), w.writePercent)
	if w.keys == 1 {
		text += ", hot key"
	}
	return text
}

func (w workload) isUsual() bool { return w.writePercent == usualWrites && w.keys > 1 }

// A side is a product with one way to read.
type side struct {
	product  string
	isLeased bool
	clusters []*cluster // configurations of the product, of which the best counts
}

// callers returns the numbers of callers for each member, of which the best counts.
func (s side) callers(w workload) []int {
	switch {
	case s.product == etcdName:
		return []int{256} // they already use both cores
	case w.in.Trip < 10*time.Millisecond:
		return []int{256, 4096}
	case w.writePercent > usualWrites:
		return []int{1024, 4096}
	}
	return []int{4096, 16384} // a caller at a follower completes one read in each round trip
}

func (s side) mode() string {
	if s.isLeased {
		return "lease"
	}
	return "quorum"
}

// column names the members of a side that have a role, or all of them for the empty role.
func (s side) column(role string) string {
	return strings.TrimSpace(s.product+" "+role) + ", " + s.mode()
}

// A step measures one row of one kind.
type step struct {
	workload
	kind trialMaker
}

// compareLoads measures all workloads of a setting.
func (d *deployments) compareLoads(ctx context.Context, s setting) error {
	var steps []step
	// Latencies come first, because an overload leaves garbage and longer timers behind.
	for _, kind := range []trialMaker{d.latencyTrials, d.loneCallerTrials, d.throughputTrials} {
		for _, w := range d.workloads(s) {
			steps = append(steps, step{w, kind})
		}
	}
	return d.retry(ctx, func() error {
		done, err := d.takeSteps(ctx, s, steps)
		steps = steps[done:]
		return err
	})
}

// takeSteps returns the number of completed steps. New clusters run beside each other, one of them with a load.
func (d *deployments) takeSteps(ctx context.Context, s setting, steps []step) (int, error) {
	network, err := s.network()
	defer network.Remove()
	if err != nil {
		return 0, err
	}
	var all []*cluster
	byKind := map[string][]*cluster{}
	for _, system := range []system{d.evensong, raftSystem(forwardName), raftSystem(pipelineName), d.etcd} {
		d.bench.Say("%s: starting %s", s.title(), system.name)
		c, err := d.bench.startCluster(ctx, system, s, network)
		defer c.stop()
		if err != nil {
			return 0, err
		}
		all = append(all, c)
		byKind[c.kind] = []*cluster{c}
	}
	err = fillClusters(ctx, all)
	if err != nil {
		return 0, err
	}
	bothRafts := slices.Concat(byKind[forwardName], byKind[pipelineName])
	sides := []side{
		{"Evensong", true, byKind[evensongName]},
		{"Raft", true, bothRafts},
		{"Evensong", false, byKind[evensongName]},
		{"Raft", false, bothRafts},
		{etcdName, false, byKind[etcdName]},
	}
	for i, next := range steps {
		err := d.compare(ctx, next.workload, sides, next.kind)
		if err == nil {
			err = compactLogs(ctx, all)
		}
		if err != nil {
			return i, fmt.Errorf("%v: %w", next.workload, err)
		}
	}
	return len(steps), nil
}

func (d *deployments) workloads(s setting) (list []workload) {
	for _, percent := range d.writes {
		list = append(list, workload{s, percent, mixKeys})
		if percent == usualWrites && s == d.in[0] {
			list = append(list, workload{s, percent, 1})
		}
	}
	return list
}

// fillClusters gives each key a value.
func fillClusters(ctx context.Context, clusters []*cluster) error {
	errs := make([]error, len(clusters))
	var all sync.WaitGroup
	for i, c := range clusters {
		fill := func(way string) error {
			_, err := run.Ask(ctx, programs(c.members), fmt.Sprint("keys ", mixes[0].name(way), " ", mixKeys))
			return err
		}
		all.Go(func() {
			// The pause lets the followers learn of the leader.
			err := cmp.Or(c.findLeader(ctx), run.Pause(ctx, calmTime), fill(byMajority))
			if err == nil && c.kind == evensongName { // its lease reads have a map of their own
				err = fill(byLease)
			}
			errs[i] = c.explain(err)
		})
	}
	all.Wait()
	return errors.Join(errs...)
}
