// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"evensong/bench/run"
	"evensong/client"
	"evensong/internal/admin/api"
	"evensong/internal/cli/load"
)

const mib = 1 << 20

// value is one measurement of a run.
type value struct {
	what, unit string
	value      float64
}

// table is one run with a number of groups.
type table struct {
	*options
	n       int
	ring    []*run.Daemon
	members []*client.Conn
	traffic *traffic
	found   []value
}

func (t *table) note(what, unit string, v float64) { t.found = append(t.found, value{what, unit, v}) }

// once measures n groups.
func (o *options) once(ctx context.Context, b *run.Bench, n int) (_ []value, err error) {
	t := &table{options: o, n: n}
	t.ring, err = b.Ring(ctx, 3, func(d *run.Daemon) {
		d.Args = append(d.Args, "--dangerous-monitor", "true")
		if d.Name == "d1" && o.old != "" {
			d.Args[0] = o.old
		}
	})
	if err != nil {
		return nil, err
	}
	defer run.Stop(t.ring)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // aborts all sessions
	for _, step := range []func(context.Context) error{t.join, t.heal, t.kill, t.start, t.leave} {
		if err := step(ctx); err != nil {
			return nil, run.Explain(err, t.ring)
		}
	}
	return t.found, nil
}

// groups is a condition for run.Daemon.Await.
func groups(ok func(n int) bool) func(*api.Status) string {
	return func(s *api.Status) string {
		if !ok(s.Clients.Groups) {
			return fmt.Sprintf("it knows %d groups", s.Clients.Groups)
		}
		return ""
	}
}

func (t *table) complete() func(*api.Status) string {
	return groups(func(n int) bool { return n > t.n }) // the traffic has a group, too
}

func dial(ctx context.Context, d *run.Daemon, name string, opts ...client.Option) (*client.Conn, error) {
	c, err := client.Dial(ctx, "unix:"+d.Unix, append(opts, client.WithName(name))...)
	if err == nil {
		context.AfterFunc(ctx, c.Abort)
	}
	return c, err
}

// join creates the groups.
func (t *table) join(ctx context.Context) error {
	empty, _ := t.ring[1].Memory()
	begun := time.Now()
	t.members = make([]*client.Conn, t.sessions+1)
	failed := make([]error, len(t.members))
	var wg sync.WaitGroup
	for i := range t.members {
		d, first, step, end := t.ring[0], i, t.sessions, t.n
		if i == t.sessions { // the last one joins at the third daemon
			d, first, step, end = t.ring[2], 0, 1, t.shared
		}
		wg.Go(func() {
			c, err := dial(ctx, d, fmt.Sprint("m", i), client.WithMembership(false))
			t.members[i] = c
			for g := first; err == nil && g < end; g += step {
				err = c.Join(ctx, fmt.Sprintf("group-%07d", g))
			}
			failed[i] = err
		})
	}
	wg.Wait()
	err := errors.Join(failed...)
	if err == nil {
		t.traffic, err = startTraffic(ctx, t.ring[0], t.ring[1])
	}
	if err == nil {
		_, err = t.ring[1].Await(ctx, t.complete())
	}
	if err != nil {
		return err
	}
	t.note("all groups are joined after", "s", time.Since(begun).Seconds())
	err = run.Pause(ctx, time.Second)
	full, _ := t.ring[1].Memory()
	t.note("memory of a daemon for them", "MiB", (full-empty)/mib)
	return err
}

// change watches the second daemon while do changes the third one or its clients, and for some time after that. until
// says what do waits for.
func (t *table) change(ctx context.Context, what, until string, do func() error) error {
	d := t.ring[1]
	before, err := d.Admin.Status(ctx)
	if err != nil {
		return err
	}
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", d.PID()), []byte("5"), 0o200) // resets the peak of the memory
	memory, _ := d.Memory()
	t.traffic.reset()
	begun := time.Now()
	if err := do(); err != nil {
		return err
	}
	took := time.Since(begun)
	if err := run.Pause(ctx, t.load); err != nil {
		return err
	}
	pause, err := t.traffic.longest()
	if err != nil {
		return err
	}
	after, err := d.Admin.Status(ctx)
	_, peak := d.Memory()
	t.note(what+": membership changes", "", float64(after.Order.MembershipChanges-before.Order.MembershipChanges))
	t.note("... longest pause of the others", "ms", pause)
	t.note("... additional memory, at most", "MiB", (peak-memory)/mib)
	if until != "" {
		t.note("... "+until, "s", took.Seconds())
	}
	return err
}

// heal cuts off the third daemon, then reconnects it.
func (t *table) heal(ctx context.Context) error {
	for _, d := range t.ring {
		if _, err := d.Admin.Partition(ctx, api.Partition{Components: map[string]int{"d3": 1}}); err != nil {
			return err
		}
	}
	for i, d := range t.ring {
		if _, err := d.Await(ctx, run.Connected([]int{2, 2, 1}[i])); err != nil {
			return err
		}
	}
	return t.change(ctx, "a partition heals", "the third daemon knows all groups after", func() error {
		for _, d := range t.ring {
			if _, err := d.Admin.Heal(ctx); err != nil {
				return err
			}
		}
		_, err := t.ring[2].Await(ctx, t.complete())
		return err
	})
}

func (t *table) kill(ctx context.Context) error {
	return t.change(ctx, "a daemon is killed", "", func() error {
		t.ring[2].Kill()
		return nil
	})
}

func (t *table) start(ctx context.Context) error {
	d := t.ring[2]
	return t.change(ctx, "it starts again", "it knows all groups after", func() error {
		if err := d.Start(); err != nil {
			return err
		}
		for joined := !t.back; !joined; {
			if c, err := dial(ctx, d, "back"); err == nil {
				if err := c.Join(ctx, "traffic"); err != nil {
					return err
				}
				joined = true
			} else if err := run.Pause(ctx, time.Millisecond); err != nil {
				return err
			}
		}
		_, err := d.Await(ctx, t.complete())
		return err
	})
}

func (t *table) leave(ctx context.Context) error {
	return t.change(ctx, "all members disconnect", "no group is left after", func() error {
		for _, c := range t.members {
			c.Abort()
		}
		_, err := t.ring[1].Await(ctx, groups(func(n int) bool { return n == 1 }))
		return err
	})
}

// traffic is a message each millisecond from a client of one daemon to a client of another.
type traffic struct {
	mu      sync.Mutex
	last    time.Time
	highest time.Duration
	err     error
}

func startTraffic(ctx context.Context, from, to *run.Daemon) (*traffic, error) {
	receiver, err := dial(ctx, to, "receiver")
	if err != nil {
		return nil, err
	}
	if err := receiver.Join(ctx, "traffic"); err != nil {
		return nil, err
	}
	if _, err := receiver.Next(ctx); err != nil { // its view
		return nil, err
	}
	sender, err := dial(ctx, from, "sender", client.WithMembership(false))
	if err != nil {
		return nil, err
	}
	t := &traffic{last: time.Now()}
	go func() {
		t.fail(ctx, load.Schedule(load.Until(ctx.Done()), time.Now(), 1000, func(time.Time) error {
			return sender.Multicast(ctx, client.Agreed, 0, make([]byte, 100), "traffic")
		}))
	}()
	go func() {
		for {
			if _, err := receiver.Next(ctx); err != nil {
				t.fail(ctx, err)
				return
			}
			now := time.Now()
			t.mu.Lock()
			t.highest, t.last = max(t.highest, now.Sub(t.last)), now
			t.mu.Unlock()
		}
	}()
	return t, nil
}

// fail keeps an error that is not the end of the run.
func (t *traffic) fail(ctx context.Context, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if ctx.Err() == nil {
		t.err = err
	}
}

func (t *traffic) reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.highest = 0
}

// longest is the longest pause since reset, in milliseconds.
func (t *traffic) longest() (float64, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return float64(max(t.highest, time.Since(t.last)).Microseconds()) / 1000, t.err
}
