// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// If each daemon sent all rows to all others, a round would cost the third power of their number in bytes. So among
// more than largeAt daemons, most Joins and probes are brief: they have only the sender's row. Each daemon still gets a
// packet from each other one, so the rules for hearing, loss and consensus stay as they are.
//
// Daemons need the rows of others at second hand where packets are lost or a link is cut. For that, each packet goes
// with all rows to a few daemons in turn, and to those that lack evs.FeatureBrief.

// relayTargets is how many daemons get all rows of a packet in turn.
const relayTargets = 3

// sendBrief sends a Join or probe to more than largeAt addresses.
func (m *Machine) sendBrief(now time.Duration, kind packet.Kind, to []netip.AddrPort, fx *Effects) {
	slots := m.fresh(now)
	peers := m.byAddress()
	var whole, brief []netip.AddrPort
	if m.relayAt == 0 {
		m.relayAt = 1 + m.rnd.IntN(len(to)) // so that daemons which start together relay to different ones
	}
	for i, a := range to {
		r := peers[a]
		takesBrief := r != nil && r.features.Has(evs.FeatureBrief)
		takesBrief = takesBrief || (r == nil && m.offersLevel1At(a))
		if len(slots) <= largeAt || !takesBrief || (i+m.relayAt)%len(to) < relayTargets {
			whole = append(whole, a)
		} else {
			brief = append(brief, a)
		}
	}
	m.relayAt += relayTargets
	if len(brief) > 0 {
		m.sendJoin(now, brief, kind, m.briefJoin(kind, slots), fx)
	}
	if len(whole) > 0 {
		m.sendJoin(now, whole, kind, m.wholeJoin(kind, slots), fx)
	}
}

// offersLevel1At reports whether a row, which may be relayed, shows a daemon of evs.Level1 at an address.
func (m *Machine) offersLevel1At(a netip.AddrPort) bool {
	return slices.ContainsFunc(m.order, func(s int) bool {
		r := m.rows[s]
		return r.addr == a && r.usable() && r.offersLevel1()
	})
}

// briefJoin returns a Join or probe with my row alone. The other slots give its bits their meaning.
func (m *Machine) briefJoin(kind packet.Kind, slots []int) *packet.Join {
	j := m.joinOf(kind, slots, 1)
	if m.state == StateOperational { // facts would double the length, and have no part in forming a ring
		j.Facts = m.cfg.Facts
	}
	j.Named = make([]evs.Incarnation, len(slots)-1)
	for i, s := range slots[1:] {
		j.Named[i] = m.rows[s].id.Inc
	}
	return j
}

// appendNamed appends the slots of the daemons that a brief packet names; -1: unknown.
func (m *Machine) appendNamed(slots []int, named []evs.Incarnation) []int {
	for _, inc := range named {
		slot, ok := m.byNamed[inc]
		if !ok {
			slot = -1
		}
		slots = append(slots, slot)
	}
	return slots
}

// A summary is the part of a row from which decisions follow. Most packets only repeat it.
type summary struct {
	state                   packet.JoinState
	ringSeq                 uint64
	ring                    evs.RingID
	heard, proposal, listed set
	lists                   packet.Lists
	quorum                  quorumView
	proposed, refused       bool
	lossy, stale            bool
}

func (m *Machine) summaryOf(now time.Duration, r *row) summary {
	return summary{
		state: r.state, ringSeq: r.ringSeq, ring: r.ring, heard: r.heard, proposal: r.proposal, listed: r.listed,
		proposed: r.proposed, refused: r.refused, lists: r.lists, lossy: r.loss.IsPoor() || r.loss.isPoorThere,
		quorum: r.quorum, stale: r.rowAt < m.since || (m.state == StateGather && now-r.rowAt > m.timers.gather),
	}
}
