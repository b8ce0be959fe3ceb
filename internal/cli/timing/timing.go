// SPDX-License-Identifier: Apache-2.0

// Package timing measures the time of group changes: one member joins and leaves again and again, while others stay in
// the group. It replaces the programs sp_time_memb and fl_time_memb of the Spread toolkit.
//
// Load members join and stay. A measuring member joins, waits for its first view, leaves, waits until the daemons have
// ordered its leave, and so on. At the end, it informs the load members with a Safe message.
package timing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"evensong/internal/cli"
)

// Defaults: the values of Spread.
const (
	DefaultGroup = "test"
	DefaultSize  = 10
	DefaultCount = 100
	MaxSize      = 1000
	// DefaultPause between two changes separates their effects.
	DefaultPause = 10 * time.Millisecond
	// patience bounds the wait for one view.
	patience = 20 * time.Second

	// doneType marks the Safe message that ends the load members.
	doneType = 2048
)

// Role selects the members of this process.
type Role uint8

const (
	// All has load members and the measuring one.
	All Role = iota
	// Load has load members. They stop when all measuring members have finished.
	Load
	// Measure has the measuring member, which waits until the load members have joined.
	Measure
)

// Config holds the settings. The zero value measures 100 joins and leaves of the tenth member.
type Config struct {
	Session cli.Options
	// Servers are the addresses of the daemons, which get equal shares of the sessions. Empty means Session.Address.
	Servers []string
	Group   string
	Role    Role
	// Size is the number of members, including the measuring one. Zero means the default.
	Size int
	// Count is the number of joins and leaves. Zero means the default.
	Count int
	// Pause between two changes. Zero means none.
	Pause time.Duration
	// Measuring is the number of measuring members for which the load members stay. Zero means one.
	Measuring int
	// Flush selects view synchrony: the load members flush before each view.
	Flush bool

	// Progress, if not nil, is called after each of the Count steps.
	Progress func(done, total int)
	// Ready, if not nil, is called when all load members of this process have joined.
	Ready func()
}

func (c *Config) fill() {
	c.Group = cmp.Or(c.Group, DefaultGroup)
	c.Size = cmp.Or(c.Size, DefaultSize)
	c.Count = cmp.Or(c.Count, DefaultCount)
	c.Measuring = cmp.Or(c.Measuring, 1)
	if len(c.Servers) == 0 {
		c.Servers = []string{c.Session.Address}
	}
}

// Validate checks the settings. Its errors name the flags of the command.
func (c Config) Validate() error {
	c.fill()
	var errs cli.Mistakes
	errs.Check(c.Size >= 1 && c.Size <= MaxSize, "--size %d: use 1 to %d", c.Size, MaxSize)
	errs.Check(c.Role != Load || c.Size != 1, "--role load needs --size 2 or more")
	errs.Check(c.Count >= 1, "--count %d: use at least 1", c.Count)
	errs.Check(c.Measuring >= 1, "--measuring %d: use at least 1", c.Measuring)
	return errors.Join(errs...)
}

// A Sample has the times of one join and the following leave.
type Sample struct{ Join, Leave time.Duration }

// Run measures. With Load, it returns no samples.
func Run(ctx context.Context, c Config) ([]Sample, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c.fill()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var open []member
	defer func() {
		var wg sync.WaitGroup
		for _, m := range open {
			wg.Go(m.close)
		}
		wg.Wait()
	}()
	next := func() (member, error) {
		m, err := c.dial(ctx, len(open))
		if err == nil {
			open = append(open, m)
		}
		return m, err
	}
	var measuring member
	if c.Role != Load {
		var err error
		if measuring, err = next(); err != nil {
			return nil, err
		}
	}
	var load sync.WaitGroup
	if c.Role != Measure {
		for range c.Size - 1 {
			m, err := next()
			if err == nil {
				err = c.enter(ctx, m)
			}
			if err != nil {
				cancel(err)
				load.Wait()
				return nil, err
			}
			load.Go(func() {
				if err := c.stay(ctx, m); err != nil {
					cancel(cli.Explain(err, c.Session))
				}
			})
		}
		if c.Ready != nil {
			c.Ready()
		}
	}
	var samples []Sample
	if c.Role != Load {
		m := &meter{Config: c, member: measuring}
		var err error
		if samples, err = m.run(ctx); err != nil {
			err = cli.Explain(err, c.Session)
			if cause := context.Cause(ctx); cause != nil {
				err = cause
			}
			cancel(err)
			load.Wait()
			return nil, err
		}
	}
	load.Wait()
	return samples, context.Cause(ctx)
}

// enter joins and waits for the first view.
func (c *Config) enter(ctx context.Context, m member) error {
	_, err := (&meter{*c, m}).time(ctx, m.join, isView)
	if err != nil {
		return cli.Explain(fmt.Errorf("join a load member: %w", err), c.Session)
	}
	return nil
}

// isView reports whether h is a view. The session is a member of each view that it receives.
func isView(h happened) bool { return h.members > 0 }

func hasLeft(h happened) bool { return h.left }

// stay waits until all measuring members have finished.
func (c *Config) stay(ctx context.Context, m member) error {
	done := map[string]bool{}
	err := m.await(ctx, c.Group, func(h happened) bool {
		if h.done != "" {
			done[h.done] = true
		}
		return len(done) >= c.Measuring
	})
	if err != nil && ctx.Err() != nil {
		return nil // the cause of ctx is the error
	}
	return err
}

// meter is the measuring member.
type meter struct {
	Config
	member
}

func (m *meter) run(ctx context.Context) ([]Sample, error) {
	// First wait in the group for the load members. This can take long, because an operator may start them by hand.
	if err := m.join(ctx, m.Group); err != nil {
		return nil, err
	}
	if err := m.await(ctx, m.Group, func(h happened) bool { return h.members >= m.Size }); err != nil {
		return nil, err
	}
	if _, err := m.time(ctx, m.leave, hasLeft); err != nil {
		return nil, err
	}
	samples := make([]Sample, 0, m.Count)
	for n := range m.Count {
		var s Sample
		var err error
		if err = cli.Pause(ctx, m.Pause); err != nil {
			return nil, err
		}
		if s.Join, err = m.time(ctx, m.join, isView); err != nil {
			return nil, err
		}
		if err = cli.Pause(ctx, m.Pause); err != nil {
			return nil, err
		}
		if s.Leave, err = m.time(ctx, m.leave, hasLeft); err != nil {
			return nil, err
		}
		samples = append(samples, s)
		if m.Progress != nil {
			m.Progress(n+1, m.Count)
		}
	}
	// With view synchrony only members may send, so join once more for the last message.
	if _, err := m.time(ctx, m.join, isView); err != nil {
		return nil, err
	}
	if _, err := m.time(ctx, m.sayDone, func(h happened) bool { return h.done == m.name() }); err != nil {
		return nil, err
	}
	return samples, nil
}

// time requests a change, and measures the time until it takes effect.
func (m *meter) time(ctx context.Context, change func(context.Context, string) error, effect func(happened) bool) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	start := time.Now()
	if err := change(ctx, m.Group); err != nil {
		return 0, err
	}
	err := m.await(ctx, m.Group, effect)
	return time.Since(start), err
}
