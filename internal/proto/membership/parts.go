// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// Joins, probes and Commit tokens grow with the number of daemons. From some 15 daemons on, they do not fit into an
// Ethernet frame, and IP fragments them. Many paths drop fragments. The daemon at the other end then says that it does
// not hear this one, or is not heard either. From then on, it gets long packets in parts, if it offers
// evs.FeatureParts.

// partsAfter is how many Joins or probes in a row must say that their sender does not hear this daemon.
const partsAfter = 6

// Some paths carry less than a packet.BaseDatagram. So after shortPartsAfter versions of a row that lack this daemon,
// packets go in parts of shortPart bytes.
const (
	shortPartsAfter = 2 * partsAfter
	shortPart       = 512
)

// noteHearing notes whether r, which has just spoken after so long a silence, says that it hears me.
func (m *Machine) noteHearing(now time.Duration, r *row, silence time.Duration) {
	if m.Starved(now) {
		return // the packets may only be late
	}
	if r.heard.has(0) {
		r.unheard = 0
	} else {
		r.unheard++
	}
	r.inParts = r.inParts || r.unheard >= partsAfter || silence > m.windowOf(r)
}

// noteShortPath counts the versions of r's row that lack me, and begins to send short parts after too many. Relayed
// rows count too: if a path is short in both directions, no other news arrives.
func (m *Machine) noteShortPath(now time.Duration, r *row) {
	if m.isLarge() || m.Starved(now) {
		return
	}
	// On a short path, a daemon outside my ring still hears me whenever my probes happen to have few rows.
	isMutualMember := r.heard.has(0) && m.confSet.has(r.slot)
	// Only new packets of this daemon can end the lateness of a path. So it counts only while both ends measure it.
	isLate := r.delay.IsLate() && r.delay.report.late.has(0) && now-r.delay.SampledAt() <= m.windowOf(r)
	isExplained := r.condition&packet.StaysOut != 0 || isLate
	switch {
	case isMutualMember || isExplained:
		r.unexplained = 0
	case !r.heard.has(0) && r.state == packet.StateOperational:
		r.unexplained++
	}
	takesParts := r.features.Has(evs.FeatureParts) || r.offersLevel1() // relayed rows have no features
	if r.unexplained >= shortPartsAfter && takesParts {
		r.inShortParts = true
	}
}

// BeginShortParts starts short parts to a member that the ring's long packets do not reach. Otherwise that member would
// miss this daemon's probes, and end the ring before noteShortPath has counted enough rows.
func (m *Machine) BeginShortParts(member evs.ProcID) {
	r := m.lookup(member.Inc)
	takesParts := r != nil && r.features.Has(evs.FeatureParts)
	if takesParts && !m.isLarge() {
		r.inShortParts = true
	}
}

// EndShortParts stops short parts to daemons that a packet.BaseDatagram has reached. A cut link looks like a short
// path, and needless parts would multiply its loss.
func (m *Machine) EndShortParts(members []evs.ProcID) {
	for _, id := range members {
		if r := m.lookup(id.Inc); r != nil {
			r.inShortParts = false
			r.unexplained = 0
		}
	}
}

// sendLong sends a packet that may be long. Daemons that need no parts, or take none, get it whole, and the others in
// parts. Addresses from which nothing has come get both.
func (m *Machine) sendLong(now time.Duration, to []netip.AddrPort, b []byte, kind packet.Kind, fx *Effects) {
	var inParts, inShortParts []netip.AddrPort
	if len(b) > shortPart {
		to, inShortParts = m.divideShort(to)
	}
	if len(b) > packet.BaseDatagram {
		to, inParts = m.divide(now, to)
	}
	if len(to) > 0 {
		fx.Sends = append(fx.Sends, packet.Send{To: to, Bytes: b, Kind: kind})
	}
	m.sendParts(inParts, b, packet.BaseDatagram, fx)
	m.sendParts(inShortParts, b, shortPart, fx)
}

// sendParts sends a packet in parts of at most partBytes. to may be empty.
func (m *Machine) sendParts(to []netip.AddrPort, b []byte, partBytes int, fx *Effects) {
	if len(to) == 0 {
		return
	}
	for _, p := range m.sealer.Split(b, partBytes) {
		fx.Sends = append(fx.Sends, packet.Send{To: to, Bytes: p, Kind: packet.KindPart, Single: true})
	}
}

// byAddress returns the rows of the daemons that have sent a packet to this one.
func (m *Machine) byAddress() map[netip.AddrPort]*row {
	peers := make(map[netip.AddrPort]*row, len(m.order))
	for _, s := range m.order {
		if r := m.rows[s]; s != 0 && !r.dead && r.directVersion > 0 {
			peers[r.addr] = r
		}
	}
	return peers
}

func (m *Machine) divide(now time.Duration, to []netip.AddrPort) (whole, parts []netip.AddrPort) {
	peers := m.byAddress()
	for _, a := range to {
		r := peers[a]
		in := r == nil || r.features.Has(evs.FeatureParts) && (r.inParts || now-r.spokeAt > m.windowOf(r))
		// Brief packets arrive also where fragments do not, so they prove nothing about the path.
		in = in || m.isLarge() && r.features.Has(evs.FeatureBrief|evs.FeatureParts)
		if in {
			parts = append(parts, a)
		}
		if r == nil || !in {
			whole = append(whole, a)
		}
	}
	return whole, parts
}

// divideShort separates the addresses that get short parts from the others.
func (m *Machine) divideShort(to []netip.AddrPort) (whole, parts []netip.AddrPort) {
	for _, s := range m.order {
		r := m.rows[s]
		if r.inShortParts && m.isLiving(m.rows[0].rowAt, r) && slices.Contains(to, r.addr) {
			parts = append(parts, r.addr)
		}
	}
	if len(parts) == 0 {
		return to, nil
	}
	return slices.DeleteFunc(slices.Clone(to), func(a netip.AddrPort) bool { return slices.Contains(parts, a) }), parts
}
