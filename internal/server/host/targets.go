// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"net/netip"
	"slices"

	"evensong/internal/admin/ping"
	"evensong/internal/proto/node"
	"evensong/internal/server/transport"
)

// SetFound sets the present addresses of the peers that have host names. It must be called in the loop.
func (h *Host) SetFound(found []ping.Target) { h.core.pings.found = found }

// Targets returns the other daemons with their present addresses. It must be called in the loop.
func (h *Host) Targets() []ping.Target { return h.core.targets() }

// targets returns the other daemons with their present addresses. An address in the configuration counts first, then
// the source of a member's packets, then the resolver's answer. A nameless address from the resolver counts only while
// the daemon searches for others, because resolvers also return addresses of daemons that have moved.
func (c *core) targets() []ping.Target {
	out := slices.Clone(c.cfg.Daemons)
	add := func(t ping.Target) {
		same := func(x ping.Target) bool { return x.Addr == t.Addr || x.Name != "" && x.Name == t.Name }
		if t.Addr.IsValid() && !slices.ContainsFunc(out, same) {
			out = append(out, t)
		}
	}
	m := c.node
	if conf := m.Configuration(); conf != nil {
		for _, p := range conf.Members {
			t := ping.Target{Name: p.Name, Addr: m.AddrOf(p)}
			if i := slices.Index(out, ping.Target{Addr: t.Addr}); i >= 0 { // the configuration has no name for it
				out[i] = t
			}
			add(t)
		}
	}
	searching := Searching(m)
	if m.Replica().Joins() { // a member needs its peers only until it has the data
		searching = m.Replica().Epoch() == 0
	}
	for _, t := range c.pings.found {
		if t.Name != "" || searching {
			add(t)
		}
	}
	return out
}

// Searching reports whether a daemon is alone, or lacks a voter of the replicated data.
func Searching(m *node.Machine) bool {
	conf := m.Configuration()
	return conf == nil || len(conf.Members) < 2 || LacksData(m)
}

// LacksData reports whether a daemon joins and has no data yet, or lacks a voter.
func LacksData(m *node.Machine) bool {
	if m.Replica().Joins() && m.Replica().Epoch() == 0 {
		return true
	}
	for _, v := range m.Replica().VoterStates() {
		if _, connected := m.Member(v.Name); !connected {
			return true
		}
	}
	return false
}

// AddrToward returns the address from which this daemon's datagrams go to another one. It is invalid if it is unknown.
func (h *Host) AddrToward(other netip.AddrPort) netip.AddrPort {
	return netip.AddrPortFrom(cmp.Or(h.sourceToward(other), transport.KernelSource(other)), h.addr.Port())
}

// sourceToward returns the source address that the daemon sets for a receiver. It is invalid if the kernel chooses.
func (h *Host) sourceToward(other netip.AddrPort) netip.Addr {
	if !h.addr.Addr().IsUnspecified() {
		return h.addr.Addr()
	}
	return h.Config().Transport.Listed.Source(other)
}
