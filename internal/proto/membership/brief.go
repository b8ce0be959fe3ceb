// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"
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
	slots, version := m.fresh(now), m.rows[0].version
	peers := m.byAddress()
	var whole, brief, silent []netip.AddrPort
	if m.relayAt == 0 {
		m.relayAt = 1 + m.rnd.IntN(len(to)) // so that daemons which start together relay to different ones
	}
	for i, a := range to {
		switch r := peers[a]; {
		case r == nil:
			silent = append(silent, a)
		case len(slots) <= largeAt || !r.features.Has(evs.FeatureBrief) || (i+m.relayAt)%len(to) < relayTargets:
			whole = append(whole, a)
		default:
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
	// An address from which nothing has come gets only a probe of one row, and not more often than in an idle ring. A
	// daemon that starts there sends its own.
	if len(silent) > 0 && now-m.silentProbedAt >= m.cfg.ProbeInterval/2 {
		m.silentProbedAt = now
		b := m.encodeProbe(now, []int{0}, version-1) // for the version, see introduce
		fx.Sends = append(fx.Sends, packet.Send{To: silent, Bytes: b, Kind: packet.KindProbe})
	}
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
