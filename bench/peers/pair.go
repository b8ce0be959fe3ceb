// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"evensong/bench/run"
)

// bench is one run of this program.
type bench struct {
	*run.Bench
	o *options
	r result
	// once measures a side of a duel once. Tests replace the method of this name.
	once func(d *duel, ctx context.Context, side, bytes int) (sample, error)
}

// sample has the figures of one run of one system. Times are in microseconds. Zero means not measured.
type sample struct {
	rate     float64 // messages per second, the mean of all receivers
	cpu      float64 // of daemons and members, per delivery
	daemons  float64 // the daemons' part of it
	p50, p99 float64 // of own messages: the mean of the members' medians, the worst of their 99th percentiles
	memory   float64 // MiB of the largest daemon at its peak
}

// rateFigure is the name of the most important figure.
const rateFigure = "messages/s per receiver"

// figures are the rows of a comparison.
var figures = []struct {
	name string
	of   func(sample) float64
}{
	{rateFigure, func(s sample) float64 { return s.rate }},
	{"CPU µs per delivery", func(s sample) float64 { return s.cpu }},
	{"... of which daemons", func(s sample) float64 { return s.daemons }},
	{"under load, p50 µs", func(s sample) float64 { return s.p50 }},
	{"under load, p99 µs", func(s sample) float64 { return s.p99 }},
	{"largest daemon at most, MiB", func(s sample) float64 { return s.memory }},
}

// errNothing means that a run was too short for this busy machine.
var errNothing = errors.New("nothing of its own was delivered")

// comparePairs compares each system of -what with each one of -against.
func (b *bench) comparePairs(ctx context.Context) {
	for _, against := range b.o.against {
		opponent := func(int) system { return against }
		if against.name == corosync {
			bests := b.sweep(ctx)
			opponent = func(bytes int) system { return bests[bytes] }
		}
		for _, what := range b.o.what {
			b.compareSizes(ctx, what, opponent)
		}
	}
}

// compareSizes measures the sizes one after the other. The daemons keep running until the opponent changes.
func (b *bench) compareSizes(ctx context.Context, what system, opponent func(bytes int) system) {
	d := &duel{b: b}
	defer d.stop()
	for _, bytes := range b.o.bytes {
		if ctx.Err() != nil {
			return
		}
		against := opponent(bytes)
		if against.text != d.systems[1].text {
			d.stop()
		}
		d.systems = [2]system{what, against}
		if against.text == "" {
			d.systems[1].text = corosync
			b.noteFailure(ctx, errNoSettings, fmt.Sprintf("%v, %d bytes", d, bytes))
			continue
		}
		b.noteFailure(ctx, d.compare(ctx, bytes), fmt.Sprintf("%v, %d bytes", d, bytes))
	}
}

var errNoSettings = errors.New("sweep: no settings of corosync work; see the notes above")

// duel is two systems that have turns.
type duel struct {
	b        *bench
	systems  [2]system
	clusters [2]*cluster
}

// String names both systems, with their nodes.
func (d *duel) String() string {
	return fmt.Sprintf("%s : %s, %d nodes", d.systems[0].text, d.systems[1].text, d.b.o.nodes)
}

// start starts the systems that do not run.
func (d *duel) start(ctx context.Context) error {
	for i, s := range d.systems {
		if d.clusters[i] != nil {
			continue
		}
		d.b.Say("starting %s on %d nodes", s.text, d.b.o.nodes)
		var err error
		if d.clusters[i], err = d.b.start(ctx, s); err != nil {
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

// noteFailure records a measurement that ended with an error, so that the others continue.
func (b *bench) noteFailure(ctx context.Context, err error, what string) {
	if err != nil && ctx.Err() == nil {
		b.Note("%v", err)
		b.r.failed = append(b.r.failed, []string{what})
	}
}

// compare measures one size.
func (d *duel) compare(ctx context.Context, bytes int) error {
	b := d.b
	var samples [2][]sample
	for i, side := range run.Turns(b.o.pairs, 2) {
		b.Say("%v, %d bytes, pair %d of %d", d, bytes, i+1, b.o.pairs)
		s, err := b.once(d, ctx, side, bytes)
		if err != nil {
			return err
		}
		samples[side] = append(samples[side], s)
	}
	for _, f := range figures {
		label := []string{fmt.Sprint(b.o.nodes), fmt.Sprint(bytes), d.systems[0].text, d.systems[1].text, f.name}
		b.r.addPairs(label, values(samples[0], f.of), values(samples[1], f.of))
	}
	b.r.addHeadline(bytes, samples)
	return nil
}

// once runs one side. It tries again with new daemons if no message arrived or the membership changed. On a busy
// machine, a daemon may not run for longer than the token timeout.
func (d *duel) once(ctx context.Context, side, bytes int) (s sample, err error) {
	mayRepeat := func(err error) bool { return errors.Is(err, run.ErrChanged) || errors.Is(err, errNothing) }
	err = d.b.Retry(ctx, mayRepeat, func() error {
		err := d.start(ctx)
		if err == nil {
			s, err = d.b.run(ctx, d.clusters[side], bytes, d.b.o.time)
			err = d.clusters[side].Explain(err)
		}
		if err == nil {
			return nil
		}
		d.stop()
		return fmt.Errorf("%s, %d nodes, %d bytes: %w", d.systems[side].text, d.b.o.nodes, bytes, err)
	})
	return s, err
}

// run measures a cluster once.
func (b *bench) run(ctx context.Context, c *cluster, bytes int, length time.Duration) (s sample, err error) {
	order := fmt.Sprintf("send agreed %d %d %d", bytes, window, lead)
	if _, err := run.Ask(ctx, c.members, order); err != nil {
		return s, err
	}
	if err := run.Pause(ctx, warm); err != nil {
		return s, err
	}
	if _, err := run.Ask(ctx, c.members, "mark"); err != nil {
		return s, err
	}
	daemons, members := run.CPU(c.daemons), run.CPU(c.members)
	if err := run.Pause(ctx, length); err != nil {
		return s, err
	}
	daemons, members = run.CPU(c.daemons)-daemons, run.CPU(c.members)-members
	for _, d := range c.daemons {
		_, peak := d.Memory()
		s.memory = max(s.memory, peak/(1<<20))
	}
	reports, err := run.Reports[run.Report](ctx, c.members, "report")
	if err != nil {
		return s, err
	}
	if _, err := run.Ask(ctx, c.members, "stop"); err != nil {
		return s, err
	}
	var received float64
	for i, r := range reports {
		s.rate += float64(r.Received) / r.Seconds / float64(len(reports))
		received += float64(r.Received)
		if r.Own == 0 {
			return s, fmt.Errorf("%s: %w", c.members[i].Name, errNothing)
		}
		s.p50 += r.P50 / float64(len(reports))
		s.p99 = max(s.p99, r.P99)
	}
	s.daemons = daemons.Seconds() * 1e6 / received
	s.cpu = s.daemons + members.Seconds()*1e6/received
	return s, nil
}

// sweep returns the best settings of corosync for each size, if any work.
func (b *bench) sweep(ctx context.Context) map[int]system {
	bests, rates := map[int]system{}, map[int]float64{}
	try := func(s system) error {
		b.Say("sweep: %s on %d nodes", s.text, b.o.nodes)
		c, err := b.start(ctx, s)
		if err != nil {
			return err
		}
		defer c.stop()
		for _, bytes := range b.o.bytes {
			m, err := b.run(ctx, c, bytes, b.o.sweeps)
			if err != nil {
				return err
			}
			b.r.sweep = append(b.r.sweep, []string{fmt.Sprint(b.o.nodes), fmt.Sprint(bytes), s.text, run.Number(m.rate)})
			if m.rate > rates[bytes] {
				rates[bytes], bests[bytes] = m.rate, s
			}
		}
		return nil
	}
	for _, transport := range transports {
		for _, settings := range sweepSettings {
			s := candidate(transport, settings)
			err := try(s)
			if ctx.Err() != nil {
				return bests
			}
			if err != nil { // it refuses or does not survive the settings
				b.Note("sweep: %s on %d nodes: %v", s.text, b.o.nodes, err)
			}
		}
	}
	return bests
}

// candidate is corosync with some settings of totem.
func candidate(transport string, settings []string) system {
	name := corosync + "-" + transport
	text := strings.Join(append([]string{name}, settings...), "+")
	return system{text: text, name: name, options: settings}
}
