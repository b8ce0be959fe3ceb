// SPDX-License-Identifier: Apache-2.0

// Package flood sends messages at the highest rate of a cluster, and measures rate and latency. It has the modes and
// the flow control of the Spread toolkit's program spflooder.
//
// A session has at most a window of messages in flight, so the flood is as fast as the cluster. With several members,
// all sessions wait until the group is complete, and none gets further ahead of the slowest receiver than its window.
package flood

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"evensong/client"
	"evensong/internal/cli"
	"evensong/internal/cli/load"
	"evensong/internal/proto/frame"
	"evensong/internal/shared/amount"
)

// Defaults: the values of Spread.
const (
	DefaultGroup    = "flooder"
	DefaultMessages = 10000
	DefaultBytes    = 1000
	DefaultWindow   = 200
	MaxBytes        = client.MaxMessage - frame.NameSize // in the Evensong protocol, the daemon sets the limit
	MaxMembers      = 100
	// DefaultPatience is the time without an expected message after which a flood fails.
	DefaultPatience = 20 * time.Second
)

// Direction selects whether the sessions send, receive, or both.
type Direction uint8

const (
	// Both sends and receives.
	Both Direction = iota
	// ReceiveOnly joins and receives Config.Messages messages. With members, it receives the messages of all others.
	ReceiveOnly
	// SendOnly sends without joining the group, and has no window.
	SendOnly
)

// Config holds the settings of a flood. The zero value has the defaults of Spread, except for name and size.
type Config struct {
	// Session has the options of all sessions. With several sessions, a number is added to its Name.
	Session cli.Options
	// Servers are the addresses of the daemons, which get equal shares of the sessions. Empty means Session.Address.
	Servers []string
	Group   string
	// Messages is the number of messages of each sender, and Bytes their size. Zero messages means the default.
	Messages, Bytes int
	// Service zero means Reliable, and FIFO with members.
	Service client.Service
	// Window is the maximum number of messages in flight for each sender. Zero means the default.
	Window    int
	Direction Direction
	// Sessions in this process. Zero means one for each server.
	Sessions int
	// Members is the size of the group at which the flood starts, including members of other processes. All wait for
	// the slowest receiver. Zero means the number of sessions, and that a single session waits for no other.
	Members int
	// Patience replaces DefaultPatience, unless it is zero.
	Patience time.Duration

	// Waiting, if not nil, is called when the number of members changes, until the group is complete. It is not called
	// if all members belong to this process.
	Waiting func(there, wanted int)
	// Started, if not nil, is called with the names of the sessions before the first message.
	Started func(names []string)
	// Progress, if not nil, is called a few times per second while messages flow.
	Progress func(sent, received, total int)
	// Step, if not nil, is called for each thousandth message that a session has sent, or received if it only receives.
	// Several sessions may call it at the same time.
	Step func(n int)
}

func (c *Config) fill() {
	c.Group = cmp.Or(c.Group, DefaultGroup)
	c.Messages = cmp.Or(c.Messages, DefaultMessages)
	c.Window = cmp.Or(c.Window, DefaultWindow)
	if len(c.Servers) == 0 {
		c.Servers = []string{c.Session.Address}
	}
	if c.Sessions == 0 {
		c.Sessions = len(c.Servers)
	}
	if c.Members == 0 && c.Sessions > 1 && c.Direction == Both {
		c.Members = c.Sessions
	}
	if c.Service == 0 {
		c.Service = client.Reliable
		if c.Members > 0 {
			c.Service = client.FIFO
		}
	}
	c.Patience = cmp.Or(c.Patience, DefaultPatience)
}

// Validate checks the settings. Its errors name the flags of the command.
func (c Config) Validate() error {
	c.fill()
	var errs cli.Mistakes
	check := errs.Check
	check(c.Messages > 0, "--messages %d: use at least 1", c.Messages)
	limit := frame.MaxNativeMessage
	for _, address := range c.Servers {
		if !cli.IsNative(address) {
			limit = MaxBytes
		}
	}
	check(c.Bytes <= limit, "--bytes %d: use at most %d", c.Bytes, limit)
	check(c.Window > 0, "--window %d: use at least 1", c.Window)
	check(c.Sessions >= 1 && c.Sessions <= MaxMembers, "--senders %d: use 1 to %d", c.Sessions, MaxMembers)
	check(c.Sessions < 1 || c.Sessions >= len(c.Servers), "%s cannot cover %s; use at least one sender for each server", amount.Of(c.Sessions, "sender"), amount.Of(len(c.Servers), "server"))
	check(c.Members >= 0 && c.Members <= MaxMembers, "--members %d: use 1 to %d", c.Members, MaxMembers)
	check(c.Members == 0 || c.Members >= c.Sessions, "--members %d is less than the %s of this program", c.Members, amount.Of(c.Sessions, "session"))
	check(c.Members == 0 || c.Direction != SendOnly, "--members needs a session that joins the group; omit --send-only")
	return errors.Join(errs...)
}

// Run sends and receives all messages. It fails if a session is lost, a member leaves before its last message, no
// expected message arrives for the time Patience, or ctx ends.
func Run(ctx context.Context, c Config) (*Report, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	c.fill()
	f := &flood{Config: c, data: make([]byte, c.Bytes)}
	copy(f.data, "evensong flood")
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	sessions, err := load.Dial(ctx, c.Session, c.Servers, c.Sessions)
	if err != nil {
		return nil, err
	}
	defer load.Close(sessions)
	for _, s := range sessions {
		f.sessions = append(f.sessions, newSession(f, s))
	}
	if c.Started != nil {
		var names []string
		for _, s := range f.sessions {
			names = append(names, s.Conn.PrivateGroup())
		}
		c.Started(names)
	}
	var wg sync.WaitGroup
	for _, s := range f.sessions {
		wg.Go(func() {
			if err := s.run(ctx); err != nil {
				if len(c.Servers) > 1 {
					err = fmt.Errorf("the session at %s: %w", s.Options.Address, err)
				}
				cancel(cli.Explain(err, s.Options))
			}
		})
	}
	done := make(chan struct{})
	var watch sync.WaitGroup
	watch.Go(func() { f.watch(done, cancel) })
	wg.Wait()
	close(done)
	watch.Wait()
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	return f.report(), nil
}

// flood is the state that the sessions of one run share.
type flood struct {
	Config
	data     []byte // of every message; read only
	sessions []*session
	// sent and received count messages of all sessions. due counts the sessions that expect a message.
	sent, received atomic.Int64
	due            atomic.Int32
}

// watch reports progress, and ends the flood if no message arrives in time.
func (f *flood) watch(done <-chan struct{}, cancel context.CancelCauseFunc) {
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	var last int64
	since := time.Now()
	for {
		select {
		case <-done:
			return
		case <-tick.C:
		}
		sent, received := f.sent.Load(), f.received.Load()
		if f.Progress != nil && sent+received > 0 {
			f.Progress(int(sent), int(received), f.Messages*f.Sessions)
		}
		if sent+received != last || f.due.Load() == 0 {
			last, since = sent+received, time.Now()
		} else if time.Since(since) > f.Patience {
			cancel(fmt.Errorf("timed out with %s sent and %d received: nothing arrived for %v", amount.Of(sent, "message"), received, f.Patience))
			return
		}
	}
}

// span is the time from the first to the last of some events. The zero value has no event.
type span struct{ first, last time.Time }

func (s *span) add(t time.Time) {
	if s.first.IsZero() {
		s.first = t
	}
	s.last = t
}

func (s *span) join(o span) {
	if o.first.IsZero() {
		return
	}
	if s.first.IsZero() || o.first.Before(s.first) {
		s.first = o.first
	}
	if o.last.After(s.last) {
		s.last = o.last
	}
}
