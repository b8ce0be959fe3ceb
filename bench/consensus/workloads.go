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
	callers            int  // at each member; zero: the best number
	isLopsided         bool // only one member has callers
}

// usualWrites is the percentage of writes for the hot key, and for the latencies.
const usualWrites = 5

// fewCallers is the number of callers at each member in the row of a moderate load.
const fewCallers = 256

func (w workload) String() string {
	link := fmt.Sprintf("%g ms", run.Milliseconds(w.in.Trip))
	if w.in.Mbit > 0 {
		link = fmt.Sprint(w.in.Mbit, " Mbit/s")
	}
	text := fmt.Sprintf("%d members, %s, %d %%", w.in.Members, link, w.writePercent)
	if w.in.ValueBytes > 0 {
		text += fmt.Sprintf(", %d bytes", w.in.ValueBytes)
	}
	if w.isLopsided {
		text += ", at one member"
	}
	if w.keys == 1 {
		text += ", hot key"
	}
	if w.callers > 0 {
		text += fmt.Sprintf(", %d callers", w.callers)
	}
	return text
}

// A side is a product with one way to read.
type side struct {
	product  string
	isLeased bool
	clusters []*cluster // configurations of the product, of which the best counts
}

// callers returns the numbers of callers for each member, of which the best counts.
func (s side) callers(w workload) []int {
	switch {
	case w.callers > 0:
		return []int{w.callers}
	case s.product == etcdName:
		return []int{fewCallers} // they already use both cores
	case w.in.Trip < 10*time.Millisecond:
		return []int{fewCallers, 1024, 4096}
	case w.writePercent > usualWrites:
		return []int{1024, 4096}
	}
	return []int{4096, 16384} // a caller at a follower completes one read in each round trip
}

// The values of the flag -modes.
const (
	leaseMode  = "lease"
	quorumMode = "quorum"
)

// column names the members of a side that have a role, or all of them for the empty role.
func (s side) column(role string) string {
	mode := quorumMode
	if s.isLeased {
		mode = leaseMode
	}
	return strings.TrimSpace(s.product+" "+role) + ", " + mode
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
	if d.has(latencyPart) && s == d.in[0] {
		steps = append(steps, step{workload{s, usualWrites, d.keys, 0, d.isLopsided}, d.latencyTrials})
	}
	if d.has(throughputPart) {
		for _, w := range d.workloads(s) {
			steps = append(steps, step{w, d.throughputTrials})
		}
	}
	return d.retrySteps(ctx, steps, func(rest []step) (int, error) { return d.takeSteps(ctx, s, rest) })
}

// maxSkipped ends a setting whose clusters do not work at all.
const maxSkipped = 3

// retrySteps resumes at a failed step, and skips a step that keeps failing. take returns the number of completed steps.
func (d *deployments) retrySteps(ctx context.Context, steps []step, take func([]step) (int, error)) error {
	var skipped []error
	tries := 0 // failures of steps[0]
	for len(steps) > 0 && len(skipped) < maxSkipped {
		done, err := take(steps)
		if err == nil || ctx.Err() != nil {
			return errors.Join(append(skipped, err)...)
		}
		if done > 0 {
			steps, tries = steps[done:], 0
		}
		tries++
		if tries < run.Attempts {
			d.bench.Note("repeating with new clusters: %v", err)
			continue
		}
		d.bench.Note("giving up on a row: %v", err)
		skipped = append(skipped, err)
		steps, tries = steps[1:], 0
	}
	return errors.Join(skipped...)
}

// takeSteps returns the number of completed steps. New clusters run beside each other, one of them with a load.
func (d *deployments) takeSteps(ctx context.Context, s setting, steps []step) (int, error) {
	network, err := s.network()
	defer network.Remove()
	if err != nil {
		return 0, err
	}
	var all []*cluster
	var leased, quorum []side
	for _, name := range slices.Concat([]string{evensongName}, d.against) {
		product, systems := d.systemsOf(name)
		first := len(all)
		for _, system := range systems {
			d.bench.Say("%s: starting %s", s.title(), system.name)
			c, err := d.bench.startCluster(ctx, system, s, network)
			defer c.stop()
			if err != nil {
				return 0, err
			}
			all = append(all, c)
		}
		quorum = append(quorum, side{product, false, all[first:]})
		if name != etcdName && slices.Contains(d.modes, leaseMode) {
			leased = append(leased, side{product, true, all[first:]})
		}
	}
	err = fillClusters(ctx, all, d.keys, leased != nil)
	if err != nil {
		return 0, err
	}
	for i, next := range steps {
		sides := leased
		if slices.Contains(d.modes, quorumMode) || next.writePercent == 100 {
			sides = slices.Concat(leased, quorum)
		}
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

// systemsOf returns the title and the configurations of Evensong, or of a value of -against.
func (d *deployments) systemsOf(name string) (string, []system) {
	switch name {
	case evensongName:
		return "Evensong", []system{{name: evensongName}}
	case raftName:
		return "Raft", []system{{name: forwardName}, {name: pipelineName}}
	}
	return etcdName, []system{d.etcd}
}

// workloads returns the rows of a setting in the table of throughputs.
func (d *deployments) workloads(s setting) (list []workload) {
	hasExtraRows := s == d.in[0] && d.hasAllRows()
	for _, percent := range d.writes {
		list = append(list, workload{s, percent, d.keys, 0, d.isLopsided})
		if hasExtraRows && percent == usualWrites {
			list = append(list, workload{s, percent, 1, 0, d.isLopsided})
		}
		if hasExtraRows && percent == 100 {
			list = append(list, workload{s, percent, d.keys, fewCallers, d.isLopsided})
		}
	}
	return list
}

// fillClusters gives each key a value.
func fillClusters(ctx context.Context, clusters []*cluster, keys int, hasLeases bool) error {
	errs := make([]error, len(clusters))
	var all sync.WaitGroup
	for i, c := range clusters {
		fill := func(mix string) error {
			_, err := run.Ask(ctx, programs(c.members), fmt.Sprint("keys ", mix, " ", keys))
			return err
		}
		all.Go(func() {
			// The pause lets the followers learn of the leader.
			err := cmp.Or(c.findLeader(ctx), run.Pause(ctx, calmTime), fill(quorumMix))
			if err == nil && hasLeases && c.name == evensongName { // its lease reads have a map of their own
				err = fill(leaseMix)
			}
			errs[i] = c.explain(err)
		})
	}
	all.Wait()
	return errors.Join(errs...)
}
