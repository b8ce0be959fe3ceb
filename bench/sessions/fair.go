// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"evensong/bench/run"
	"evensong/internal/cli/latency"
	"evensong/internal/proto/frame"
)

// ills are kinds of bad behavior. Each lasts until ctx ends.
var ills = []struct {
	name string
	run  func(ctx context.Context, d *daemon) error
}{
	{"floods", func(ctx context.Context, d *daemon) error {
		c, err := dial(d, "flood", false)
		if err != nil {
			return err
		}
		c.start(512)
		return floodUntil(ctx, c)
	}},
	{"floods its own group and does not read", func(ctx context.Context, d *daemon) error {
		for ctx.Err() == nil {
			c, err := dial(d, "", true)
			if err != nil {
				return err
			}
			if err := c.join("bad"); err != nil {
				return err
			}
			_ = floodUntil(ctx, c) // the daemon closes the session, and the client returns
		}
		return nil
	}},
	{"opens and closes", func(ctx context.Context, d *daemon) error {
		for ctx.Err() == nil {
			c, err := dial(d, "", true)
			if err != nil {
				return err
			}
			err = c.join("bad")
			c.conn.Close()
			if err != nil {
				return err
			}
		}
		return nil
	}},
}

// floodUntil sends as fast as the daemon accepts it. An error means that the daemon closed the connection.
func floodUntil(ctx context.Context, c *client) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = c.conn.Close() }) // a write that blocks ends with it
	b := multicast(c, "bad", make([]byte, 8000))
	for {
		if err := c.write(b); err != nil {
			return err
		}
	}
}

// misbehave is the role "ill": the number of an ill, and the daemon's network and address. It prints "begun", and goes
// on until its input ends. It has a process of its own, so that its goroutines take no time from those that measure.
func misbehave(ctx context.Context, args []string, in io.Reader, out io.Writer) error {
	k, err := strconv.Atoi(args[0])
	if err != nil || k < 0 || k >= len(ills) {
		return fmt.Errorf("no ill %q", args[0])
	}
	ctx, stop := context.WithCancel(ctx)
	go func() {
		_, _ = io.Copy(io.Discard, in) // an error also ends the input
		stop()
	}()
	fmt.Fprintln(out, "begun")
	err = ills[k].run(ctx, &daemon{network: args[1], address: args[2]})
	if ctx.Err() != nil {
		return nil // floodUntil fails, because it closes its connection
	}
	return cmp.Or(err, errors.New("it ended too early"))
}

// The places of an ill. On a machine with few cores, any load elsewhere also slows this daemon.
const (
	nowhere   = iota
	elsewhere // at another daemon of the machine
	here      // at the daemon that is measured
	places
)

// fair measures what a badly behaved client costs another one, which sends below its fair share.
func (b *bench) fair(ctx context.Context) error {
	for k := range ills {
		var rates, tails [places][]float64
		for i, place := range run.Turns(b.pairs, places) {
			b.Say("fair: a client that %s, round %d of %d, %s", ills[k].name, i+1, b.pairs,
				[...]string{"without it", "at another daemon", "at this daemon"}[place])
			rate, tail, err := b.fairRun(ctx, k, place)
			if err != nil {
				return err
			}
			rates[place], tails[place] = append(rates[place], 100*rate), append(tails[place], tail)
		}
		share := percent(rates[here], rates[nowhere])
		b.r.Add("a client "+ills[k].name+": the other's rate, of the undisturbed", "%", ">90", share...)
		b.r.Add("... its p99 undisturbed", "ms", "", tails[nowhere]...)
		b.r.Add("... its p99 while that client does so at another daemon", "ms", "", tails[elsewhere]...)
		b.r.Add("... its p99 beside that client", "ms", "", tails[here]...)
		b.r.Add("... of the undisturbed", "times", "", run.Ratios(tails[here], tails[nowhere])...)
		b.r.Add("... of the one beside another daemon", "times", "<2", run.Ratios(tails[here], tails[elsewhere])...)
	}
	return nil
}

// fairRun is one run. It returns the messages received per second, and the 99th percentile of their latencies in
// milliseconds.
func (b *bench) fairRun(ctx context.Context, k, place int) (rate, p99 float64, err error) {
	var daemons [2]*daemon // the measured one, and another
	for i := range daemons {
		if daemons[i], err = b.startDaemon(ctx); err != nil {
			return 0, 0, err
		}
		defer daemons[i].Stop()
	}
	r := &paced{begun: time.Now(), times: latency.New()}
	all, err := dialAll(ctx, daemons[0], 1, true, 64<<10, func(_ int, c *client) { c.on = r.receive })
	if err != nil {
		return 0, 0, err
	}
	defer hangUp(all)
	if err := all[0].join("good"); err != nil {
		return 0, 0, err
	}
	if err := await(ctx, "readers", &r.joined, 1); err != nil {
		return 0, 0, err
	}
	sender, err := dial(daemons[0], "sender", false)
	if err != nil {
		return 0, 0, err
	}
	defer sender.conn.Close()
	sender.start(512)
	if place != nowhere {
		target := daemons[here-place]
		ill, err := b.Start(b.Dir, "ill", nil, run.Self(), "ill", strconv.Itoa(k), target.network, target.address)
		if err != nil {
			return 0, 0, err
		}
		defer ill.Stop()
		if _, err := ill.Ask(ctx, ""); err != nil {
			return 0, 0, err
		}
		rate, p99, err = r.send(ctx, sender, b.pace, b.load/3)
		select {
		case <-ill.Ended:
			err = errors.Join(err, ill.Problem("it has ended"))
		default:
		}
		return rate, p99, err
	}
	return r.send(ctx, sender, b.pace, b.load/3)
}

// paced is the messages of a sender with a schedule, as the reader sees them.
type paced struct {
	begun  time.Time
	joined atomic.Int64

	mu    sync.Mutex
	since time.Time // zero: do not count yet
	got   int
	times *latency.Histogram
}

// receive is for the reader's goroutine.
func (r *paced) receive(h *frame.Header, body []byte) {
	switch h.Type.Kind() {
	case frame.KindView:
		r.joined.Add(1)
	case frame.KindRegular:
		r.mu.Lock()
		defer r.mu.Unlock()
		if !r.since.IsZero() {
			r.got++
			r.times.Record(time.Since(r.begun) - time.Duration(binary.LittleEndian.Uint64(body[frame.NameSize:])))
		}
	}
}

// send sends messages for a time, after warming up.
func (r *paced) send(ctx context.Context, c *client, perSecond int, length time.Duration) (rate, p99 float64, err error) {
	data := make([]byte, 200)
	stop := run.Pace(ctx, time.Now(), float64(perSecond), func(time.Time) error {
		binary.LittleEndian.PutUint64(data, uint64(time.Since(r.begun)))
		return c.write(multicast(c, "good", data))
	})
	err = run.Pause(ctx, warmTime)
	r.mu.Lock()
	r.since = time.Now()
	r.mu.Unlock()
	if err == nil {
		err = run.Pause(ctx, length)
	}
	r.mu.Lock()
	rate, p99 = float64(r.got)/time.Since(r.since).Seconds(), ms(r.times.Quantile(0.99))
	r.mu.Unlock()
	err = errors.Join(err, stop())
	if err == nil && rate == 0 {
		err = fmt.Errorf("no message arrived in %v", length)
	}
	return rate, p99, err
}
