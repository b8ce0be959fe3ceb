// SPDX-License-Identifier: Apache-2.0

// Package testdaemon is the fixture of all tests that start daemons in their own process. Use [New], and so virtual
// time, unless the test is about sockets or processes. A test that measures a time always uses virtual time.
package testdaemon

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"testing"

	"evensong/daemon"
	"evensong/internal/server/config"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testrig"
	"evensong/internal/testing/testwait"
)

// A Fixture starts the daemons of one cluster. They stop with the test.
type Fixture struct {
	*testrig.Rig
	t testing.TB
}

// New returns a fixture in virtual time: see [testrig.New]. Clients connect by Daemon.Open and Daemon.Dial.
func New(t testing.TB) *Fixture { return &Fixture{testrig.New(t), t} }

// OnSockets returns a fixture in real time, with stretched deadlines: see [testrig.OnSockets].
func OnSockets(t testing.TB) *Fixture { return &Fixture{testrig.OnSockets(t), t} }

// WithDefaultTimers keeps the product's timers and leases, for a test that waits for them. A pause can break the ring
// of such daemons, so the test must not demand that it holds.
func (f *Fixture) WithDefaultTimers() *Fixture {
	f.TokenTimeout = 0
	return f
}

var anyPort = netip.MustParseAddrPort("127.0.0.1:0")

// Start starts a daemon. By default, it has the name "d", the test's name as cluster, and a free port of loopback. On
// sockets, it listens for clients at another free port. Without a state directory, its data is in memory.
func (f *Fixture) Start(cfg daemon.Config, edits ...testrig.Edit) *daemon.Daemon {
	f.t.Helper()
	cfg.Name = cmp.Or(cfg.Name, "d")
	cfg.Cluster = cmp.Or(cfg.Cluster, fmt.Sprintf("%.*s", config.MaxClusterName, f.t.Name()))
	cfg.Bind = cmp.Or(cfg.Bind, anyPort)
	cfg.TokenTimeout = cmp.Or(cfg.TokenTimeout, f.TokenTimeout)
	cfg.DataInMemory = cfg.DataInMemory || cfg.StateDir == ""
	if cfg.Listen == nil && f.Virtual == nil {
		cfg.Listen = []netip.AddrPort{anyPort}
	}
	return f.StartLoaded(cfg, edits...)
}

// StartLoaded is Start without defaults, for a result of daemon.Load. The file sets the token timeout.
func (f *Fixture) StartLoaded(cfg daemon.Config, edits ...testrig.Edit) *daemon.Daemon {
	f.t.Helper()
	d, err := daemon.Start(f.Context(context.Background(), edits...), cfg)
	if err != nil {
		f.t.Fatal(err)
	}
	f.t.Cleanup(func() { _ = d.Close() }) // a test may have terminated the daemon
	return d
}

// StartAll starts a daemon for each name, and waits until they form one ring. set adds settings, unless it is nil.
func (f *Fixture) StartAll(names []string, set func(*daemon.Config), edits ...testrig.Edit) []*daemon.Daemon {
	f.t.Helper()
	var peers []netip.AddrPort
	for i := range names {
		if f.Virtual == nil {
			peers = append(peers, testport.Addr(f.t))
		} else {
			peers = append(peers, netip.AddrPortFrom(anyPort.Addr(), uint16(1+i)))
		}
	}
	var all []*daemon.Daemon
	for i, name := range names {
		cfg := daemon.Config{Name: name, Bind: peers[i], Peers: peers}
		if set != nil {
			set(&cfg)
		}
		all = append(all, f.Start(cfg, edits...))
	}
	for _, d := range all {
		testwait.Until(f.t, func() bool {
			members, err := d.Members(f.t.Context())
			return err == nil && len(members) == len(all)
		}, "a ring of all daemons at ", d.Name())
	}
	return all
}

// Names returns n names: d0, d1 and so on.
func Names(n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprint("d", i)
	}
	return names
}

// Addresses returns the TCP address for clients of each daemon.
func Addresses(all []*daemon.Daemon) []string {
	addresses := make([]string, len(all))
	for i, d := range all {
		addresses[i] = d.ListenAddrs()[0].String()
	}
	return addresses
}

// Listening starts a single daemon on sockets, and returns its TCP address for clients.
func Listening(t testing.TB, cfg daemon.Config) string {
	t.Helper()
	return OnSockets(t).Start(cfg).ListenAddrs()[0].String()
}
