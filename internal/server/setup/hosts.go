// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
)

// writtenAddrs returns the addresses of the daemons that need no look-up, and those of all interfaces.
func writtenAddrs(c *config.Config) (all []netip.Addr) {
	for _, d := range c.Daemons {
		if d.Host == "" {
			all = append(all, d.Addr.Addr())
		}
		for _, in := range d.Interfaces {
			all = append(all, in.Addr)
		}
	}
	return config.Usable(all)
}

// hosts returns node.Config.Hosts. A program may connect from any address of its host, so the result has all addresses
// of this machine and of each name, not only those that the daemons use.
func (f *finder) hosts() []netip.Addr {
	here, _ := f.here() // without them, this machine's programs still have loopback
	all := slices.Concat(here, f.written)
	for _, n := range f.names {
		all = append(all, n.answer...)
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all)
}

// tellHosts passes the hosts on if they have changed.
func (f *finder) tellHosts(ctx context.Context) {
	if f.setHosts == nil {
		return
	}
	if hosts := f.hosts(); !slices.Equal(hosts, f.toldHosts) {
		f.toldHosts = hosts
		f.setHosts(ctx, hosts)
	}
}

// setHosts gives the machine the hosts of the daemons. The finder's goroutine calls it.
func (d *Daemon) setHosts(ctx context.Context, hosts []netip.Addr) {
	// This fails only if the daemon is ending.
	_ = d.Change(ctx, func(m *node.Machine, now time.Duration, fx *host.Effects) { m.SetHosts(now, hosts, fx) })
}
