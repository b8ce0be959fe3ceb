// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"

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
