// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/evs"
)

func (m *Machine) State() State { return m.state }

// FeaturesOf returns the features that a daemon's latest packet offers: none if it has sent nothing.
func (m *Machine) FeaturesOf(p evs.ProcID) evs.Features {
	if p == m.cfg.Me {
		return m.cfg.Features
	}
	if r := m.byInc[p.Inc]; r != nil {
		return r.features
	}
	return 0
}

// RingSeq is the highest ring sequence known, attempted numbers included.
func (m *Machine) RingSeq() uint64 { return m.known }

// Causes say why the previous configuration ended. They must not be changed.
func (m *Machine) Causes() []Cause { return m.lastCauses }

// Name is the name of the daemon with this incarnation, if it is known.
func (m *Machine) Name(inc evs.Incarnation) (string, bool) {
	if r := m.lookup(inc); r != nil {
		return r.id.Name, true
	}
	return "", false
}

// AddrOf returns the address of another daemon. It is invalid if no packet has come from there.
func (m *Machine) AddrOf(p evs.ProcID) netip.AddrPort {
	if r := m.byInc[p.Inc]; r != nil && p != m.cfg.Me && r.addrDirect {
		return r.addr
	}
	return netip.AddrPort{}
}

// TokenTimeout returns the token timeout in force, which follows the number of daemons, their distance and the
// slowest one.
func (m *Machine) TokenTimeout() time.Duration {
	return time.Duration(float64(m.pace.Slowest) * m.pace.Wait)
}

// StallTime returns the token timeout of this daemon's file, stretched only for the distance.
func (m *Machine) StallTime() time.Duration { return m.timers.distance.token(m.timers.base) }

// Overloaded returns the names of the other daemons that are heard, and whose timers overload has stretched.
func (m *Machine) Overloaded(now time.Duration) (names []string) {
	for _, s := range m.order {
		r := m.rows[s]
		if s != 0 && m.hasSlowedDown(r) && r.usable() && now-r.spokeAt <= m.windowOf(r) {
			names = append(names, r.id.Name)
		}
	}
	return names
}

// TokenTimeoutFor returns the default token timeout of so many daemons; zero if they are too few to stretch it.
func TokenTimeoutFor(daemons int) time.Duration {
	c := conditions{living: daemons}
	if t := c.scale(defaultTokenTimeout, byRotation); t > defaultTokenTimeout {
		return t
	}
	return 0
}

// OtherPeers returns the configured addresses, except those that are known to be this daemon's.
func (m *Machine) OtherPeers() []netip.AddrPort {
	isOwn := func(a netip.AddrPort) bool { return slices.Contains(m.ownAddrs, a) }
	return slices.DeleteFunc(slices.Clone(m.cfg.Peers), isOwn)
}
