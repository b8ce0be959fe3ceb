// SPDX-License-Identifier: Apache-2.0

// Package testrig decides the clock, the network and the deadlines of a test's daemons. Most tests use it through
// package testdaemon. The tests inside package daemon, and those of its imports, cannot import that package.
package testrig

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/server/config"
	"evensong/internal/server/setup"
	"evensong/internal/sim/network"
	"evensong/internal/sim/rig"
	"evensong/internal/testing/testwait"
)

// An Edit changes the assembled settings of a daemon, after the rig has made its own changes.
type Edit = func(*setup.Config)

// NewCluster is an [Edit] for the first start of all daemons, so that their first lock does not wait for a lease.
func NewCluster(c *setup.Config) { c.NewCluster = true }

// A Rig is the environment of the daemons of one cluster.
type Rig struct {
	// Virtual has the hosts in virtual time. It is nil on sockets.
	Virtual *rig.Rig
	// TokenTimeout is for daemons whose settings have none. Zero keeps the product's timers.
	TokenTimeout time.Duration

	t testing.TB

	mu      sync.Mutex
	started map[string]bool // by name
	ports   uint16          // assigned in virtual time
}

// New returns a rig in virtual time, with the product's deadlines. Call it in synctest.Test.
//
// The clock advances only while all goroutines wait. So no deadline depends on the machine, but a timer cannot fire in
// the middle of a computation. The daemons have no sockets, and so they use the portable loop.
func New(t testing.TB) *Rig {
	synctest.Wait() // it panics in real time
	return &Rig{Virtual: rig.New(t, 0), t: t, started: map[string]bool{}}
}

// OnSockets returns a rig in real time, for tests of sockets or processes. Its deadlines outlast a pause of the
// process. The timers of the membership and the leases follow [testwait.TokenTimeout]. The deadlines of closing
// connections and of a daemon's exit get [testwait.Slack].
func OnSockets(t testing.TB) *Rig {
	return &Rig{TokenTimeout: testwait.TokenTimeout, t: t, started: map[string]bool{}}
}

// Context returns a context with which daemon.Start uses the rig. The caller sets the daemon's token timeout.
func (r *Rig) Context(ctx context.Context, edits ...Edit) context.Context {
	return setup.WithEdit(ctx, func(c *setup.Config) {
		r.apply(c, edits)
		c.Edit(ctx)
	})
}

// Serve starts daemon number self of a configuration, as "evensong serve" does. Without a state directory, its data is
// in memory. It stops with the test. log may be nil.
func (r *Rig) Serve(c config.Config, self int, log *slog.Logger, edits ...Edit) *setup.Daemon {
	r.t.Helper()
	r.stretch(&c)
	cfg, build, err := setup.Assemble(&c, self, log)
	r.check(err)
	r.apply(&cfg, edits)
	reread := cfg.Reread
	if reread != nil {
		cfg.Reread = func(ctx context.Context) (config.Config, error) {
			next, err := reread(ctx)
			r.stretch(&next)
			return next, err
		}
	}
	d, err := setup.Start(cfg, build)
	r.check(err)
	r.t.Cleanup(func() { _ = d.Close() }) // a test may have terminated the daemon
	return d
}

func (r *Rig) stretch(c *config.Config) {
	c.Timers.TokenTimeout = cmp.Or(c.Timers.TokenTimeout, r.TokenTimeout)
	if c.Local.StateDir == "" {
		c.Data.Durability = cmp.Or(c.Data.Durability, config.DataMemory)
	}
}

func (r *Rig) apply(c *setup.Config, edits []Edit) {
	r.mu.Lock()
	defer r.mu.Unlock()
	// The first lock would wait for a whole stretched lease.
	c.NewCluster = r.TokenTimeout != 0 && !r.started[c.Name]
	r.started[c.Name] = true
	if r.Virtual == nil {
		c.Slack = testwait.Slack
	} else {
		r.attach(c)
	}
	for _, edit := range edits {
		edit(c)
	}
}

// Host returns the host in virtual time whose daemon binds an address, so that a test can give it faults.
func (r *Rig) Host(at netip.AddrPort) *rig.Host { return r.Virtual.Host(at.String(), at) }

// Streams opens a port for a program in virtual time, on a host that has this name and no daemon. It takes the first
// free port, so a program that has closed its port gets the same address again.
func (r *Rig) Streams(name string) *network.Listener {
	h := r.Virtual.Host(name, netip.AddrPortFrom(netip.IPv6Loopback().WithZone(name), 0)) // an address of its own
	h.Net.Lock()
	defer h.Net.Unlock()
	for port := uint16(1); ; port++ {
		if l, err := h.Listen(port); err == nil {
			return l
		}
	}
}

// attach puts a daemon on the host with its address. Port 0 selects a free port.
func (r *Rig) attach(c *setup.Config) {
	const firstFreePort = 49152
	at, isEmbedded := c.Transport.Bind, c.BesideProgram
	if at.Port() == 0 {
		at = netip.AddrPortFrom(at.Addr(), firstFreePort+r.ports)
		r.ports++
	}
	r.Host(at).Attach(c)
	c.BesideProgram = isEmbedded // the status shows it
}

func (r *Rig) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}
