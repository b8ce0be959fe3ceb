// SPDX-License-Identifier: Apache-2.0

package path

import (
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/packet"
)

// mtu finds the longest packets, up to Config.PacketBytes, that reach every other member. A tunnel, an overlay, or a
// firewall that drops fragments or ICMP may drop longer ones and carry the rest. Tokens and Joins would still arrive,
// and the member would be excluded and taken in again for ever.
//
// A ring begins with packets that every path carries (packet.BaseDatagram). At the first visit of the token, a member
// probes with a question of the full length (KindSize). From the visit on at which all have acknowledged it, packets
// have that length. If a member acknowledges shorter probes only, a search finds the longest that all acknowledge. A
// retransmission of one of its packets, another path (the group address), and some time with short packets begin
// another search.
//
// Packets that were sent before a path got its limit keep their length. The ring retransmits them in parts.
//
// Source: RFC 8899, Datagram Packetization Layer Path MTU Discovery, with one limit for all members.
type mtu struct {
	bytes   int           // packets are at most so long
	limit   int           // result of the last search, if it is less than the full length; else zero
	limitAt time.Duration // when it was found, or last tested
	short   Members       // members that the full length does not reach

	visits    int // of the token in this ring
	searching bool
	further   bool          // the search looks for more than limit
	round     uint32        // number of the search: acknowledgments of earlier ones do not count
	best      []int         // by member: the longest probe that it has acknowledged
	above     int           // probes of this length do not reach every member
	lengths   []int         // lengths probed at present, without the full one, ascending
	tries     int           // probes of each length
	probeAt   time.Duration // time of the next probe
	group     bool          // probes go to the group address
	endedAt   time.Duration // end of the last search
	doubt     bool          // a packet of this member was retransmitted after the search began
	urgent    bool          // a retransmission has failed, too
	congested bool          // a full link explains the loss of packets
	full      []byte        // a probe of the full length
}

// MinPacket is the least Config.PacketBytes, and the shortest probe.
const MinPacket = 512

const (
	maxTries   = 3   // probes of a length, after longer and longer times, until it counts as too long
	fan        = 7   // lengths probed at once between one that reaches all members and one that does not
	firstTry   = 64  // token timeout divided by this: from the first probe to the second
	limitRetry = 240 // token timeouts until the full length is tried again: a minute

	// Rings of more than staggerAbove members probe less often. Their members send their first probes in turn,
	// within the second and third token timeout. All at once would delay the new configuration.
	staggerAbove = 32
	// The probes of fewMembers fit any queue.
	fewMembers = 3

	// congestedRest is the number of token timeouts between searches on a full link, where probes displace packets.
	congestedRest = 40

	// probeMark distinguishes acknowledgments of these probes from answers about larger packets. Below it, a question's
	// number has the number of the search and the length, 16 bits.
	probeMark  = 1 << 31
	searchMask = 1<<15 - 1
)

func (m *Machine) startMTU(now time.Duration) {
	p := &m.mtu
	p.bytes = m.cfg.PacketBytes
	if m.n < 2 {
		return
	}
	p.best = make([]int, m.n)
	p.bytes = m.shortPacket()
	p.endedAt = now
	if !m.Single() {
		return
	}
	m.search(now, false)
	if m.n > staggerAbove {
		p.probeAt += m.cfg.TokenTimeout * time.Duration(m.n+2*m.me) / time.Duration(m.n)
	}
}

// shortPacket is how long packets are while the paths are unknown.
func (m *Machine) shortPacket() int {
	return min(m.cfg.PacketBytes, packet.BaseDatagram)
}

// search begins a search. One that goes further looks for more than the known limit.
func (m *Machine) search(now time.Duration, further bool) {
	p := &m.mtu
	clear(p.best)
	p.searching, p.doubt, p.urgent, p.group = true, false, false, m.group.open
	p.round = (p.round + 1) & searchMask
	p.above, p.lengths, p.tries, p.probeAt, p.further = m.cfg.PacketBytes+1, p.lengths[:0], 0, now, further
	if p.limit > 0 {
		p.lengths = append(p.lengths, p.limit)
	}
}

// hasTurn reports whether this member may probe at the present visit. Between sites, about one member probes in each
// rotation, because the probes of a whole site would overflow the queue of its uplink, and displace the token.
func (m *Machine) hasTurn() bool {
	return !m.cfg.Distant || m.n <= fewMembers || m.mtu.visits%m.n == m.me
}

func (m *Machine) visitMTU(now time.Duration, fx *Effects) {
	p := &m.mtu
	p.visits++
	switch {
	case m.n < 2:
		return
	case p.group != m.group.open: // another path
		turn := p.probeAt
		p.bytes = m.shortPacket()
		if m.search(now, false); m.n > staggerAbove {
			p.probeAt = max(now, turn)
		}
	case p.searching:
	case p.limit > 0 && now-p.limitAt >= limitRetry*m.cfg.TokenTimeout:
		p.limitAt = now
		m.search(now, true)
	case p.doubt && now-p.endedAt >= m.searchRest():
		m.search(now, false)
	}
	if !p.searching {
		return
	}
	reached, first := m.leastAcknowledged(), p.above > m.cfg.PacketBytes
	switch {
	case reached >= p.above-1 && reached >= MinPacket:
		m.endSearch(now, reached, fx)
		return
	case now < p.probeAt || !m.hasTurn():
		return
	case p.tries < maxTries && (first || reached < p.lengths[len(p.lengths)-1]):
	case first && !p.further && p.limit > 0 && reached >= p.limit:
		m.endSearch(now, p.limit, fx) // the known limit still holds
		return
	case !first && reached == 0:
		// A member acknowledges no probe, so the length is not the reason.
		p.searching, p.doubt, p.endedAt = false, true, now
		return
	default:
		if m.narrow(reached); len(p.lengths) == 0 {
			m.endSearch(now, max(reached, MinPacket), fx)
			return
		}
	}
	for _, n := range p.lengths {
		m.probe(make([]byte, n), fx)
	}
	if p.full == nil {
		p.full = make([]byte, m.cfg.PacketBytes)
	}
	m.probe(p.full, fx) // each time: its loss may have been chance
	p.tries++
	p.probeAt = now + m.cfg.TokenTimeout/firstTry<<(p.tries-1)*time.Duration(1+m.n/16)
}

// searchRest is the time from a search to the next one that a retransmission begins. In a large ring, a little loss
// causes a first retransmission of most packets, so only a further one is urgent.
func (m *Machine) searchRest() time.Duration {
	switch {
	case m.mtu.congested:
		return congestedRest * m.cfg.TokenTimeout
	case m.n > staggerAbove && !m.mtu.urgent:
		return m.cfg.TokenTimeout * time.Duration(m.n) / 4
	}
	return m.cfg.TokenTimeout / 2
}

// SetCongested tells whether the ring fills a link.
func (m *Machine) SetCongested(is bool) { m.mtu.congested = is }

// leastAcknowledged returns the length of the longest probe that reaches every member.
func (m *Machine) leastAcknowledged() int {
	least := m.cfg.PacketBytes
	for i, n := range m.mtu.best {
		if i != m.me {
			least = min(least, n)
		}
	}
	return least
}

// narrow continues with lengths between the longest that reaches every member and the shortest that does not.
func (m *Machine) narrow(reached int) {
	p := &m.mtu
	p.above = min(p.above, m.cfg.PacketBytes)
	for _, n := range p.lengths {
		if n > reached {
			p.above = min(p.above, n)
			break
		}
	}
	if p.bytes = min(p.bytes, max(reached, m.shortPacket())); p.bytes >= p.above {
		p.bytes = max(reached, MinPacket)
	}
	p.lengths, p.tries = p.lengths[:0], 0
	low := reached
	if low < MinPacket {
		low = MinPacket
		p.lengths = append(p.lengths, low)
	}
	room := p.above - 1 - low
	for i, k := 1, min(fan, room); i <= k; i++ {
		p.lengths = append(p.lengths, low+room*i/k)
	}
}

// probe sends b as a question to the members that have not acknowledged one of its length.
func (m *Machine) probe(b []byte, fx *Effects) {
	p := &m.mtu
	to := m.others
	if !p.group && slices.Max(p.best) >= len(b) {
		to = []netip.AddrPort{}
		for i, a := range m.addrs {
			if i != m.me && p.best[i] < len(b) {
				to = append(to, a)
			}
		}
		if len(to) == 0 {
			return
		}
	}
	m.send(b, m.me, probeMark|p.round<<16|uint32(len(b)), packet.Send{To: to, Kind: packet.KindSize, Ring: p.group, Single: true}, fx)
}

// acknowledged notes that a member has received a probe.
func (m *Machine) acknowledged(member int, number uint32) {
	p := &m.mtu
	if n := int(number & (1<<16 - 1)); p.best != nil && number>>16&searchMask == p.round && n <= m.cfg.PacketBytes {
		p.best[member] = max(p.best[member], n)
	}
}

func (m *Machine) endSearch(now time.Duration, bytes int, fx *Effects) {
	p := &m.mtu
	p.searching, p.endedAt, p.bytes = false, now, bytes
	switch {
	case bytes == m.cfg.PacketBytes:
		p.limit = 0
	case bytes != p.limit:
		p.limit, p.limitAt = bytes, now
	}
	p.short = p.short[:0]
	for i, n := range p.best {
		if i != m.me && n < m.cfg.PacketBytes {
			p.short = append(p.short, i)
		}
	}
	fx.PathKnown = true
}

// Single reports whether packets are shorter than usual. Then each datagram needs its own call of the kernel, which may
// send a batch as one long packet. The path could drop that.
func (m *Machine) Single() bool { return m.mtu.bytes < m.cfg.PacketBytes }

// PartBytes returns the length of the parts of a packet that was retransmitted so many times. certain says that the
// first retransmission must go in parts, too. During a search, the packet may have been lost for its length. Then all
// members would retransmit it without success, one after the other.
func (m *Machine) PartBytes(times uint8) (bytes int, certain bool) {
	// In a large ring, a search rarely means a shorter path, so members retransmit the whole packet first.
	if searching := m.mtu.searching && m.n <= staggerAbove; times > 2 || searching {
		return MinPacket, searching
	}
	return min(m.mtu.bytes, m.shortPacket()), false
}

// Limit is the limit that network paths set to the length of a member's packets. Lengths are of whole datagrams.
type Limit struct {
	Full  int     // the configured length
	Bytes int     // the length in force
	Short Members // members that longer packets do not reach
}
