// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"cmp"
	"slices"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/seq"
)

// answer sends the requested packets that this member holds, and removes the requests (ring.md, step 3). It returns how
// many units it sent.
//
// Requests travel on the token only. Direct requests to the originator cost 7 to 20 % more processor time for each
// delivery: the wake-ups and single datagrams cost more than the wait.
func (m *Machine) answer(t *packet.Token, fx *Effects) int {
	if len(t.RTR) == 0 {
		return 0
	}
	sent := 0 // units
	var left []packet.Range
	failed := 0 // packets that are requested after two answers of this member
	tries := 0  // retransmissions that may be in vain
	if m.accepted/uint64(m.n)%vainVisits == 0 {
		tries = 1
	}
	for _, r := range t.RTR {
		for i := range seq.Num(r.Count) {
			n := r.First + i
			if n <= m.line.stable {
				continue // every member has it, and may have forgotten it
			}
			if last := m.repair.answered[n]; last.isPaced && m.accepted == last.visit+uint64(m.n) {
				continue // the token has overtaken the answer
			}
			if m.repair.answered[n].times > 1 {
				failed++
			}
			p := m.Packet(n)
			vain := m.stuck.rotations >= vainRotations
			mustWait := sent >= m.repairWindow() || (vain && tries == 0)
			if p == nil || m.restsFrom(n) || mustWait {
				left = addRange(left, n)
				continue
			}
			if m.maybeYield(p) {
				left = addRange(left, n)
				continue
			}
			times := min(m.repair.answered[n].times+1, longestRest)
			if vain {
				tries--
			}
			isPaced := sent >= m.burstWindow()
			m.repair.answered[n] = reply{m.accepted, times, isPaced}
			if isPaced {
				m.postpone(p)
			} else {
				m.resend(p, times, fx)
			}
			sent += m.units(len(p.Buf))
			fx.Retried++
		}
	}
	if failed >= deadPathPackets && m.n > 2 {
		m.repair.yieldsUntil = m.accepted + yieldRotations*uint64(m.n)
	}
	t.RTR = append(t.RTR[:0], left...)
	return sent
}

// A member that receives nothing requests everything until the ring ends. So retransmissions become rare when they seem
// in vain: one in vainVisits visits, after vainRotations without progress of the aru.
const (
	vainVisits    = 4
	vainRotations = 8
)

// longestRest bounds the pause between retransmissions of one packet: at most two to this power rotations.
const longestRest = 3

// A member probably has a dead path if it has retransmitted deadPathPackets twice, and one token requests them all
// again. The member then yields for yieldRotations, except while the aru has stood still for urgentRotations.
const (
	deadPathPackets = 8
	yieldRotations  = 100
	urgentRotations = 2
)

// repair is the state of retransmissions.
type repair struct {
	answered     map[seq.Num]reply // packets that this member retransmitted or yielded (P-11)
	yieldsUntil  uint64            // a token sequence, see maybeYield
	sinceReorder int               // visits since the network reordered packets, up to reorderVisits
	sinceLoss    int               // visits since a sign of loss, up to lossVisits
}

// reply notes the last retransmission of a packet.
type reply struct {
	visit   uint64
	times   uint8 // zero if this member has only yielded
	isPaced bool  // the retransmission has followed the token
}

// restsFrom reports whether this member leaves a request for n to others. It has retransmitted the packet, and the
// request is back. So its path to the member that asks may be dead. With another answer, it would remove the request
// before a member sees it that can help (P-11). The pause grows with every answer, or members with dead paths could
// take turns for ever.
func (m *Machine) restsFrom(n seq.Num) bool {
	r, ok := m.repair.answered[n]
	return ok && m.n > 2 && m.accepted < r.visit+uint64(m.n)<<r.times
}

// maybeYield leaves the first request for p to the others in two cases, and reports whether it does. On a full link,
// the originator answers first, because its window has room for that. And members that probably have a dead path would
// each retransmit every packet twice in vain (LIVE-9). If the request returns, this member may answer it.
func (m *Machine) maybeYield(p *Packet) bool {
	n := p.Seq
	_, isKnown := m.repair.answered[n]
	isUrgent := m.stuck.rotations >= urgentRotations // the others may all have dead paths, and take each later request
	hasDeadPath := !isUrgent && m.accepted < m.repair.yieldsUntil
	isForeign := int(p.Sender) != m.me && m.isCongested()
	if isKnown || (!hasDeadPath && !isForeign) {
		return false
	}
	m.repair.answered[n] = reply{visit: m.accepted}
	return true
}

// resend retransmits p for the times-th time. The second time, the group address or the length may be the reason for
// the loss. So the packet goes to each member, and in parts.
func (m *Machine) resend(p *Packet, times uint8, fx *Effects) {
	each := times > 1
	if int(p.Sender) == m.me {
		m.path.Retransmitted(len(p.Buf), each)
	}
	d := packet.Data{
		Ring: m.id, Seq: p.Seq, Visit: p.Visit, Count: p.Count, Sender: p.Sender,
		Flags: packet.FlagRetransmit | packet.DataFlags(p.Buf)&(packet.FlagPostToken|packet.FlagAck), Filler: p.Filler,
	}
	packet.PutDataHeader(p.Buf, &d)
	m.sealer.Seal(p.Buf, packet.KindData)
	to := m.others
	// A short queue always drops the last copies of a burst. So the member that holds the aru back gets the only copy.
	id := int(m.token.ARUID)
	holdsBack := p.Seq == m.token.ARU+1 && id < m.n && id != m.me
	if each && holdsBack && m.isCongested() {
		to = m.addrs[id : id+1]
	}
	if n, must := m.path.PartBytes(times); len(p.Buf) > n && (each || must || len(p.Buf) > m.longest(&m.token)) {
		for _, part := range m.sealer.Split(p.Buf, n) {
			fx.Sends = append(fx.Sends, packet.Send{To: to, Bytes: part, Kind: packet.KindPart, Single: true})
		}
		return
	}
	fx.Sends = append(fx.Sends, packet.Send{
		To: to, Bytes: p.Buf, Kind: packet.KindData, Ring: m.path.ToGroup() && !each, Single: each || m.path.Single(),
	})
}

// request adds the packets that this member lacks to the requests of the token, the lowest first (ring.md, step 7). On
// the accelerated ring, it requests only positions that the previous token knew. Later packets may still follow the
// token (ARP14, III.A.2; P-10). Deviation: it also requests packets between two of one visit. The originator sent them
// first, so they are lost, unless the network reorders packets. All later packets wait for them, so an earlier request
// saves a rotation.
func (m *Machine) request(t *packet.Token, arrivedSeq seq.Num) {
	r := &m.repair
	r.sinceReorder, r.sinceLoss = min(r.sinceReorder+1, reorderVisits), min(r.sinceLoss+1, lossVisits)
	limit := arrivedSeq
	if !m.noAccel {
		limit = min(limit, m.last.seq)
	}
	last := limit
	if r.sinceReorder >= reorderVisits {
		last = max(limit, m.win.High())
	}
	if m.win.ARU() < last {
		t.RTR = mergeRanges(m.missing(limit, last), t.RTR)
	}
	if len(t.RTR) > 0 {
		r.sinceLoss = 0
	}
}

// missing lists the packets that this member lacks: up to limit all, and up to last those between two packets of one
// visit.
func (m *Machine) missing(limit, last seq.Num) []packet.Range {
	var mine []packet.Range
	for n := m.win.NextHole(m.win.ARU(), last); n != 0 && len(mine) < packet.MaxRanges; {
		end := n + 1
		for end <= last && !m.win.Has(end) {
			end++
		}
		upTo := end - 1
		if before, behind := m.Packet(n-1), m.Packet(end); before == nil || behind == nil || before.Visit != behind.Visit {
			upTo = min(upTo, limit)
		}
		for ; n <= upTo; n++ {
			mine = addRange(mine, n)
		}
		n = m.win.NextHole(end, last)
	}
	return mine
}

// reorderVisits is how many visits must pass since the network last reordered packets, until an overtaken packet counts
// as lost.
const reorderVisits = 100

// lossVisits is for how many visits the token goes out twice after a sign of loss: a request, a retransmission of a
// packet or of the token. Of four daemons that lose one datagram of a hundred, every 25th rotation would otherwise wait
// for a lost token.
const lossVisits = 100

// watchOrder notes if a new packet arrives behind its successor of the same visit.
func (m *Machine) watchOrder(d *packet.Data) {
	if d.Flags&packet.FlagRetransmit != 0 || d.Seq >= m.win.High() {
		return
	}
	if p := m.Packet(d.Seq + 1); p != nil && p.Visit == d.Visit {
		m.repair.sinceReorder = 0
	}
}

// addRange adds position n, which is above all in rs.
func addRange(rs []packet.Range, n seq.Num) []packet.Range {
	if k := len(rs); k > 0 && rs[k-1].First+seq.Num(rs[k-1].Count) == n {
		rs[k-1].Count++
		return rs
	}
	return append(rs, packet.Range{First: n, Count: 1})
}

// mergeRanges returns the union of two lists. If a token has no room for all, the lowest stay (P-27).
func mergeRanges(a, b []packet.Range) []packet.Range {
	all := slices.Concat(a, b)
	slices.SortFunc(all, func(r, s packet.Range) int { return cmp.Compare(r.First, s.First) })
	out := all[:0]
	for _, r := range all {
		if k := len(out) - 1; k >= 0 && r.First <= out[k].First+seq.Num(out[k].Count) {
			out[k].Count = max(out[k].Count, uint32(r.First-out[k].First)+r.Count)
		} else {
			out = append(out, r)
		}
	}
	return out[:min(len(out), packet.MaxRanges)]
}
