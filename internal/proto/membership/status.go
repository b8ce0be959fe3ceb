// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"
	"slices"

	"evensong/internal/proto/admit"
	"evensong/internal/proto/detect"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/peers"
)

func (m *Machine) State() State { return m.state }

// Table returns the table of peers, for its queries and for the voters of the data.
func (m *Machine) Table() *peers.Table { return m.table }

// Detector returns the failure detector, for its timers and reports. Events go to the machine, which acts on them.
func (m *Machine) Detector() *detect.Detector { return m.detector }

// Gate returns the gate that keeps other clusters out, for its reports and for news of the data.
func (m *Machine) Gate() *admit.Gate { return m.gate }

// LevelOf returns the protocol level of a daemon's latest packet: zero if it has sent nothing.
func (m *Machine) LevelOf(p evs.ProcID) uint8 {
	if p == m.cfg.Me {
		return m.cfg.Level
	}
	if r := m.table.Lookup(p.Inc); r != nil {
		return r.Level
	}
	return 0
}

// RingSeq is the highest ring sequence known, attempted numbers included.
func (m *Machine) RingSeq() uint64 { return m.known }

// Causes say why the previous configuration ended. They must not be changed.
func (m *Machine) Causes() []Cause { return m.lastCauses }

// Name is the name of the daemon with this incarnation, if it is known.
func (m *Machine) Name(inc evs.Incarnation) (string, bool) {
	if r := m.table.Lookup(inc); r != nil {
		return r.ID.Name, true
	}
	return "", false
}

// AddrOf returns the address of another daemon. It is invalid if no packet has come from there.
func (m *Machine) AddrOf(p evs.ProcID) netip.AddrPort {
	if r := m.table.Lookup(p.Inc); r != nil && p != m.cfg.Me && r.AddrDirect {
		return r.Addr
	}
	return netip.AddrPort{}
}

// OtherPeers returns the configured addresses, except those that are known to be this daemon's.
func (m *Machine) OtherPeers() []netip.AddrPort {
	isOwn := func(a netip.AddrPort) bool { return slices.Contains(m.sender.ownAddrs, a) }
	return slices.DeleteFunc(slices.Clone(m.cfg.Peers), isOwn)
}
