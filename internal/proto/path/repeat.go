// SPDX-License-Identifier: Apache-2.0

package path

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/packet"
)

// repeater is the state of a member that repeats new packets from other segments in its own, so that each packet
// crosses the link to its site once (docs/protocol/repeaters.md). It is the segment's first member in the ring. The
// token usually enters the segment there, so it cannot overtake the packets that were sent before it.
//
// Deviation: in the papers, one multicast reaches the whole ring.
//
// A repeater has a probe of its own. The probes of group and mtu begin anew after any retransmission, so loss on a full
// link would multiply the copies on that link.
type repeater struct {
	to      []netip.AddrPort // the other members of the segment; nil: this member is no repeater
	members packet.Bits      // the same members, by index
	bytes   int              // the longest packet that it repeats; zero: the probe does not hold

	probe  questions // to the segment
	tries  int       // questions of the present probe
	isUsed bool      // it has repeated a packet since the present probe began
	offer  questions // tells bytes to the members of other segments
}

// route is how the new packets of this member reach the others. It changes only at a visit.
type route struct {
	offers  []packet.Offer   // by member: its latest offer; nil: the ring has no repeaters
	isStale bool             // an offer has arrived since the last visit
	to      []netip.AddrPort // the other members, without those that a repeater serves
	bytes   int              // the longest packet that all repeaters take; zero: there is no repeater
}

const (
	// repeatMark distinguishes the numbers of a repeater's probes from those of other questions of packet.KindSize.
	repeatMark = 1 << 30
	// repeatProbes is the highest number of probes that a busy repeater begins in a token timeout.
	repeatProbes = 8
)

// AllowRepeaters lets this member use repeaters, and be one.
func (m *Machine) AllowRepeaters() {
	m.route.offers = make([]packet.Offer, m.n)
	if m.cfg.Group == nil {
		return
	}
	r := repeater{members: packet.MakeBits(m.n), probe: questions{number: repeatMark, before: repeatMark}}
	for i, a := range m.addrs {
		if i == m.me || !m.inGroup(i) {
			continue
		}
		if i < m.me {
			return
		}
		r.to = append(r.to, a)
		r.members.Set(i)
	}
	if len(r.to) < len(m.others) {
		m.repeater = r
	}
}

// Receivers returns the members to which this member sends its new packets. Repeaters among them serve the others.
func (m *Machine) Receivers() []netip.AddrPort {
	if m.usesRepeaters() {
		return m.route.to
	}
	return m.others
}

// usesRepeaters reports whether new packets go through repeaters. Repeaters take no larger packets, and on a local
// network, larger packets in fragments save more work than fewer copies do.
func (m *Machine) usesRepeaters() bool {
	prefersFragments := m.larger.open && m.cfg.LargerCut && !m.cfg.Distant
	return m.route.bytes > 0 && !prefersFragments
}

// Repeats reports whether this member repeats a new packet of that originator and length.
func (m *Machine) Repeats(originator, bytes int) bool {
	return bytes <= m.repeater.bytes && m.isRemote(originator)
}

func (m *Machine) isRemote(member int) bool { return !m.repeater.members.Has(member) }

// Repeat sends the data packet b to the segment. It writes this member's outer header into b.
func (m *Machine) Repeat(b []byte, fx *Effects) {
	r := &m.repeater
	r.isUsed = true
	m.sealer.Seal(b, packet.KindData)
	fx.Sends = append(fx.Sends, packet.Send{
		To: r.to, Bytes: b, Kind: packet.KindData, Ring: len(r.to) > 1, Single: m.mtu.limit > 0, Repeated: true,
	})
}

// visitRepeater probes the segment, and tells the result to the other segments.
func (m *Machine) visitRepeater(now time.Duration, fx *Effects) {
	r := &m.repeater
	awaitsGroup := r.probe.wanted == nil && len(r.to) > 1 && !m.group.open
	if r.to == nil || awaitsGroup {
		return
	}
	before := r.bytes
	m.probeSegment(now, fx)
	if r.bytes != before {
		m.restart(now, now, &r.offer, m.isRemote)
	}
	if !r.offer.answered() && now >= r.offer.askAt {
		m.sendOffer(now, fx)
	}
}

// probeSegment finds out whether the longest packets of this member reach its whole segment.
func (m *Machine) probeSegment(now time.Duration, fx *Effects) {
	r := &m.repeater
	q := &r.probe
	switch {
	case q.answered():
		r.bytes = len(q.buf)
	case r.bytes > 0 && r.tries >= maxTries && now >= q.askAt:
		r.bytes = 0
		m.group.doubt, m.mtu.doubt = true, true // these probes find the cause, and tell the operators
	}
	length := cmp.Or(m.mtu.limit, m.cfg.PacketBytes)
	isDue := r.isUsed && q.answered() && now-q.since >= m.cfg.TokenTimeout/repeatProbes
	if length != len(q.buf) {
		q.buf = nil
	}
	if isDue || q.buf == nil {
		r.isUsed, r.tries = false, 0
		m.restart(now, now, q, r.members.Has)
	}
	if !q.answered() && now >= q.askAt {
		r.tries++
		m.ask(now, q, length, packet.Send{To: r.to, Kind: packet.KindSize, Ring: len(r.to) > 1, Single: true}, fx)
		q.every = min(q.every, groupWait*m.cfg.TokenTimeout)
	}
}

// sendOffer sends the present offer or withdrawal to the members that have not acknowledged it.
func (m *Machine) sendOffer(now time.Duration, fx *Effects) {
	r := &m.repeater
	q := &r.offer
	var to []netip.AddrPort
	for i, isWanted := range q.wanted {
		if isWanted {
			to = append(to, m.addrs[i])
		}
	}
	q.number++
	b := packet.AppendOffer(make([]byte, packet.HeaderSize), packet.Offer{
		Question: packet.Question{Ring: m.id, Sender: uint16(m.me), Asker: uint16(m.me), Number: q.number},
		Bytes:    uint16(r.bytes), Members: r.members,
	})
	m.sealer.Seal(b, packet.KindOffer)
	fx.Sends = append(fx.Sends, packet.Send{To: to, Bytes: b, Kind: packet.KindOffer})
	q.askAt = now + q.every
	q.every = min(2*q.every, m.cfg.TokenTimeout)
}

// HandleOffer stores and acknowledges the offer of a repeater, or takes an acknowledgment. The caller lends o.
func (m *Machine) HandleOffer(o packet.Offer, fx *Effects) {
	from := int(o.Sender)
	isTooShort := o.Bytes != 0 && o.Bytes < MinPacket
	if from >= len(m.route.offers) || from == m.me || isTooShort {
		return
	}
	if o.Sender == o.Asker && o.Number > m.route.offers[from].Number {
		o.Members = slices.Clone(o.Members)
		m.route.offers[from] = o
		m.route.isStale = true
	}
	m.HandleQuestion(packet.KindOffer, o.Question, fx)
}

// visitRoute applies the offers that have arrived.
func (m *Machine) visitRoute() {
	r := &m.route
	if !r.isStale {
		return
	}
	*r = route{offers: r.offers}
	for i, own := range r.offers {
		isServed := slices.ContainsFunc(r.offers, func(o packet.Offer) bool { return o.Members.Has(i) })
		isRepeater := own.Bytes > 0
		if isRepeater {
			r.bytes = min(cmp.Or(r.bytes, m.cfg.PacketBytes), int(own.Bytes))
		}
		// If files differ, one repeater may serve another. That one repeats only packets from their originator.
		if i != m.me && (isRepeater || !isServed) {
			r.to = append(r.to, m.addrs[i])
		}
	}
}
