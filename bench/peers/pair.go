// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"evensong/bench/run"
)

// bench is one run of this program.
type bench struct {
	*run.Bench
	o       *options
	r       result
	started int // clusters
	// once measures a side of a duel once. Tests replace the method of this name.
	once func(d *duel, ctx context.Context, side int, way string, bytes int) (sample, error)

	bests map[[2]int]system // of the sweeps, by nodes and bytes
}

// sample has the figures of one run of one system. Times are in microseconds. Zero means not measured.
type sample struct {
	rate     float64 // messages per second, the mean of all receivers
	cpu      float64 // of daemons and members, per delivery
	daemons  float64 // the daemons' part of it
	p50, p99 float64 // of own messages: the mean of the members' medians, the worst of their 99th percentiles
	core     float64 // processor time of all daemons, in percent of one core
	memory   float64 // MiB of the largest daemon: current if idle, else the peak
	lost     float64 // share of the messages
}

// rateFigure is the name of the most important figure.
const rateFigure = "messages/s per receiver"

// figures has the relevant figures for each way of sending.
var figures = map[string][]struct {
	name string
	of   func(sample) float64
}{
	load: {
		{rateFigure, func(s sample) float64 { return s.rate }},
		{"CPU µs per delivery", func(s sample) float64 { return s.cpu }},
		{"... of which daemons", func(s sample) float64 { return s.daemons }},
		{"under load, p50 µs", func(s sample) float64 { return s.p50 }},
		{"under load, p99 µs", func(s sample) float64 { return s.p99 }},
		{"largest daemon at most, MiB", func(s sample) float64 { return s.memory }},
	},
	idle: {
		{"idle, all daemons, % of a core", func(s sample) float64 { return s.core }},
		{"idle, largest daemon, MiB", func(s sample) float64 { return s.memory }},
	},
	ping: {
		{"one in flight, p50 µs", func(s sample) float64 { return s.p50 }},
		{"one in flight, p99 µs", func(s sample) float64 { return s.p99 }},
	},
}

// errNothing means that a run was too short for this busy machine.
var errNothing = errors.New("nothing of its own was delivered")

// tries limits the attempts of each run, each with new daemons.
const tries = 3

// compare measures two systems on n nodes.
func (b *bench) compare(ctx context.Context, what, against system, n int) error {
	if against.name != corosync {
		return b.compareSizes(ctx, what, against, n, b.o.bytes)
	}
	if err := b.sweep(ctx, n); err != nil {
		return err
	}
	// Sizes that have the same best share its daemons.
	done := map[string]bool{}
	for _, bytes := range b.o.bytes {
		best := b.bests[[2]int{n, bytes}]
		if best.text == "" {
			err := errors.New("sweep: no settings of corosync work; see the notes above")
			if err := b.failed(ctx, err, fmt.Sprintf("%s : %s, %d nodes, %d bytes", what.text, against.text, n, bytes)); err != nil {
				return err
			}
			continue
		}
		if done[best.text] {
			continue
		}
		done[best.text] = true
		var sizes []int
		for _, other := range b.o.bytes {
			if b.bests[[2]int{n, other}].text == best.text {
				sizes = append(sizes, other)
			}
		}
		if err := b.compareSizes(ctx, what, best, n, sizes); err != nil {
			return err
		}
	}
	return nil
}

// duel is two systems that have turns.
type duel struct {
	b        *bench
	systems  [2]system
	nodes    int
	clusters [2]*cluster
}

// String names both systems, with their nodes.
func (d *duel) String() string {
	return fmt.Sprintf("%s : %s, %d nodes", d.systems[0].text, d.systems[1].text, d.nodes)
}

// start starts the systems that do not run.
func (d *duel) start(ctx context.Context) error {
	for i, s := range d.systems {
		if d.clusters[i] != nil {
			continue
		}
		d.b.Say("starting %s on %d nodes", s.text, d.nodes)
		var err error
		if d.clusters[i], err = d.b.start(ctx, s, d.nodes); err != nil {
			return err
		}
	}
	return nil
}

func (d *duel) stop() {
	for side, c := range d.clusters {
		c.stop()
		d.clusters[side] = nil
	}
}

// compareSizes measures sizes one after the other.
func (b *bench) compareSizes(ctx context.Context, what, against system, n int, sizes []int) error {
	d := &duel{b: b, systems: [2]system{what, against}, nodes: n}
	defer d.stop()
	for _, bytes := range sizes {
		err := d.compare(ctx, bytes)
		if err := b.failed(ctx, err, fmt.Sprintf("%v, %d bytes", d, bytes)); err != nil {
			return err
		}
	}
	return nil
}

// failed notes a comparison that ended with an error, so that the others continue. It returns the error of ctx.
func (b *bench) failed(ctx context.Context, err error, what string) error {
	if err != nil && ctx.Err() == nil {
		b.Note("%v", err)
		b.r.Failed = append(b.r.Failed, what)
	}
	return ctx.Err()
}

// compare measures one size.
func (d *duel) compare(ctx context.Context, bytes int) error {
	b := d.b
	for _, way := range b.o.measures {
		rows := make([]row, len(figures[way]))
		for i := range rows {
			d.label(&rows[i], bytes, figures[way][i].name)
		}
		for i, side := range run.Turns(b.o.pairs, 2) {
			b.Say("%v, %d bytes, %s, pair %d of %d", d, bytes, way, i+1, b.o.pairs)
			s, err := b.once(d, ctx, side, way, bytes)
			if err != nil {
				if ctx.Err() != nil { // the pairs before this one are complete
					b.keep(rows, i)
				}
				return err
			}
			for k, f := range figures[way] {
				list := []*[]float64{&rows[k].First, &rows[k].Second}[side]
				*list = append(*list, f.of(s))
			}
			if s.lost > 0.01 {
				b.Note("%s lost %.0f %% of its messages", d.systems[side].text, 100*s.lost)
			}
		}
		b.keep(rows, b.o.pairs)
	}
	return nil
}

// keep adds the figures of complete pairs to the result.
func (b *bench) keep(rows []row, complete int) {
	if complete == 0 {
		return
	}
	for _, r := range rows {
		r.First, r.Second = r.First[:complete], r.Second[:complete]
		if slices.Max(r.First) == 0 || slices.Max(r.Second) == 0 {
			continue // raw sockets have no daemons
		}
		if complete < b.o.pairs {
			r.Wanted = b.o.pairs
		}
		r.ratio()
		b.r.Rows = append(b.r.Rows, r)
	}
}

// label says what a row is about.
func (d *duel) label(r *row, bytes int, figure string) {
	r.Nodes, r.Bytes, r.What, r.Against, r.Figure = d.nodes, bytes, d.systems[0].text, d.systems[1].text, figure
}

// once runs one side. It tries again with new daemons if no message arrived or the membership changed. On a busy
// machine, a daemon may not run for longer than the token timeout.
func (d *duel) once(ctx context.Context, side int, way string, bytes int) (sample, error) {
	for try := 1; ; try++ {
		err := d.start(ctx)
		var s sample
		if err == nil {
			s, err = d.b.run(ctx, d.clusters[side], d.systems[side].service, way, bytes, d.b.o.time)
		}
		if err == nil {
			return s, nil
		}
		if c := d.clusters[side]; c != nil {
			err = run.Explain(err, c.daemons)
		}
		err = fmt.Errorf("%s, %d nodes, %d bytes, %s: %w", d.systems[side].text, d.nodes, bytes, way, err)
		d.stop()
		if ctx.Err() != nil || try == tries || !errors.Is(err, run.ErrChanged) && !errors.Is(err, errNothing) {
			return s, err
		}
		d.b.Note("once more: %v", err)
	}
}

// run measures a cluster once.
func (b *bench) run(ctx context.Context, c *cluster, service, way string, bytes int, length time.Duration) (
	s sample, err error) {
	senders := c.members
	var order string
	switch way {
	case load:
		order = fmt.Sprintf("send %s %d %d %d together", service, bytes, window, lead)
	case ping:
		senders = senders[:1]
		order = fmt.Sprintf("send %s %d 1 %d alone", service, bytes, lead)
	case idle:
		senders = nil
	}
	if _, err := run.Ask(ctx, senders, order); err != nil {
		return s, err
	}
	if err := run.Pause(ctx, b.o.warm); err != nil {
		return s, err
	}
	if way != idle {
		if _, err := run.Ask(ctx, c.members, "mark"); err != nil {
			return s, err
		}
	}
	daemons, members := run.CPU(c.daemons), run.CPU(c.members)
	if err := run.Pause(ctx, length); err != nil {
		return s, err
	}
	daemons, members = run.CPU(c.daemons)-daemons, run.CPU(c.members)-members
	for _, d := range c.daemons {
		now, peak := d.Memory()
		if way == idle {
			peak = now
		}
		s.memory = max(s.memory, peak/(1<<20))
	}
	if way == idle {
		s.core = 100 * daemons.Seconds() / length.Seconds()
		return s, nil
	}
	reports, err := run.Reports[run.Report](ctx, c.members, "report")
	if err != nil {
		return s, err
	}
	if _, err := run.Ask(ctx, senders, "stop"); err != nil {
		return s, err
	}
	var received, lost float64
	for i, r := range reports {
		s.rate += float64(r.Received) / r.Seconds / float64(len(reports))
		received += float64(r.Received)
		lost += float64(r.Lost)
		if i < len(senders) {
			if r.Own == 0 {
				return s, fmt.Errorf("%s: %w", c.members[i].Name, errNothing)
			}
			s.p50 += r.P50 / float64(len(senders))
			s.p99 = max(s.p99, r.P99)
		}
	}
	s.daemons = daemons.Seconds() * 1e6 / received
	s.cpu = s.daemons + members.Seconds()*1e6/received
	s.lost = lost / (received + lost)
	return s, nil
}

// sweep finds the best settings of corosync for each size, if any work.
func (b *bench) sweep(ctx context.Context, n int) error {
	if b.bests == nil {
		b.bests = map[[2]int]system{}
	}
	rates := map[int]float64{}
	for _, bytes := range b.o.bytes {
		if _, ok := b.bests[[2]int{n, bytes}]; ok {
			return nil
		}
	}
	for _, t := range transports {
		for _, setting := range b.o.sweep {
			s, err := parseSystem(candidate(t, setting))
			if err != nil {
				return err
			}
			if err := b.try(ctx, s, n, rates); ctx.Err() != nil {
				return ctx.Err()
			} else if err != nil { // it refuses or does not survive the setting
				b.Note("sweep: %s on %d nodes: %v", s.text, n, err)
			}
		}
	}
	return nil
}

// try measures one candidate of the sweep. rates has the best rate of each size.
func (b *bench) try(ctx context.Context, s system, n int, rates map[int]float64) error {
	b.Say("sweep: %s on %d nodes", s.text, n)
	c, err := b.start(ctx, s, n)
	defer c.stop()
	if err != nil {
		return err
	}
	for _, bytes := range b.o.bytes {
		m, err := b.run(ctx, c, s.service, load, bytes, b.o.sweeps)
		if err != nil {
			return err
		}
		b.r.Sweep = append(b.r.Sweep, swept{n, bytes, s.text, m.rate})
		if m.rate > rates[bytes] {
			rates[bytes], b.bests[[2]int{n, bytes}] = m.rate, s
		}
	}
	return nil
}
