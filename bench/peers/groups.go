// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"evensong/bench/run"
	"evensong/client"
	"evensong/internal/admin/api"
	schedule "evensong/internal/cli/load"
)

const (
	// groupOwners is the number of clients that share the groups.
	groupOwners = 4
	// watchTime is how long a pause may begin after a change.
	watchTime = 3 * time.Second
)

// measureGroups finds what many groups cost three daemons. Their members are clients of the first daemon.
func (b *bench) measureGroups(ctx context.Context, c *run.Cluster) error {
	b.Say("groups: joining %d", b.o.groups)
	err := c.StartRing(ctx, 3, nil)
	if err != nil {
		return err
	}
	ring := c.Daemons
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // aborts all sessions
	hasGroups := func(d *run.Daemon, n int) error {
		_, err := d.Await(ctx, func(s *api.Status) string {
			if s.Clients.Groups != n+1 { // the traffic has a group, too
				return fmt.Sprintf("it knows %d groups", s.Clients.Groups)
			}
			return ""
		})
		return err
	}
	add := func(what string, value float64) { b.r.add(fmt.Sprint(b.o.groups, " groups: ", what), value) }

	empty, _ := ring[1].Memory()
	owners, err := joinGroups(ctx, ring[0], b.o.groups)
	if err != nil {
		return err
	}
	t, err := startTraffic(ctx, ring[0], ring[1])
	if err != nil {
		return err
	}
	err = errors.Join(hasGroups(ring[1], b.o.groups), run.Pause(ctx, time.Second))
	if err != nil {
		return err
	}
	full, _ := ring[1].Memory()
	add("memory of a daemon for them, MiB", (full-empty)/(1<<20))

	for _, change := range []struct {
		what string
		do   func() error
	}{
		{"a daemon is killed", func() error {
			ring[2].Kill()
			return nil
		}},
		{"it starts again", func() error {
			err := ring[2].Start()
			if err != nil {
				return err
			}
			return hasGroups(ring[2], b.o.groups)
		}},
		{"all members disconnect", func() error {
			for _, owner := range owners {
				owner.Abort()
			}
			return hasGroups(ring[1], 0)
		}},
	} {
		_, _ = t.takeLongest() // the next call repeats an error
		err := errors.Join(change.do(), run.Pause(ctx, watchTime))
		pause, lost := t.takeLongest()
		if err != nil || lost != nil {
			return fmt.Errorf("%s: %w", change.what, errors.Join(err, lost))
		}
		add("pause when "+change.what+", ms", run.Milliseconds(pause))
	}
	return nil
}

// dial opens a session that ends with ctx.
func dial(ctx context.Context, d *run.Daemon, name string, opts ...client.Option) (*client.Conn, error) {
	c, err := client.Dial(ctx, "unix:"+d.Unix, append(opts, client.WithName(name))...)
	if err == nil {
		context.AfterFunc(ctx, c.Abort)
	}
	return c, err
}

// joinGroups gives each of n groups one member.
func joinGroups(ctx context.Context, d *run.Daemon, n int) ([]*client.Conn, error) {
	owners := make([]*client.Conn, groupOwners)
	errs := make([]error, groupOwners)
	var all sync.WaitGroup
	for i := range owners {
		all.Go(func() {
			owners[i], errs[i] = dial(ctx, d, fmt.Sprint("m", i), client.WithMembership(false))
			for g := i; errs[i] == nil && g < n; g += groupOwners {
				errs[i] = owners[i].Join(ctx, fmt.Sprintf("group-%07d", g))
			}
		})
	}
	all.Wait()
	return owners, errors.Join(errs...)
}

// traffic is a message each millisecond from a client of one daemon to a client of another.
type traffic struct {
	mu      sync.Mutex
	last    time.Time
	longest time.Duration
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
		t.note(schedule.Schedule(schedule.Until(ctx.Done()), time.Now(), 1000, func(time.Time) error {
			return sender.Multicast(ctx, client.Agreed, 0, make([]byte, 100), "traffic")
		}))
	}()
	go func() {
		var err error
		for err == nil {
			_, err = receiver.Next(ctx)
			t.note(err)
		}
	}()
	return t, nil
}

// note records the arrival of a message, or a failure.
func (t *traffic) note(err error) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.longest, t.last = max(t.longest, now.Sub(t.last)), now
	t.err = errors.Join(t.err, err)
}

// takeLongest returns the longest time between two messages since its last call.
func (t *traffic) takeLongest() (time.Duration, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	longest := max(t.longest, time.Since(t.last))
	t.longest = 0
	return longest, t.err
}
