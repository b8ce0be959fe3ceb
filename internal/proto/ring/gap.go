// SPDX-License-Identifier: Apache-2.0

package ring

import "evensong/internal/proto/packet"

// On a distant ring, large windows leave the last part of the gap free: an eighth. A member may use reserveShare
// packets of it in one visit.
const (
	reserveParts = 8
	reserveShare = 8
)

// gapRoom is how many new packets fit into the gap between the ring's aru and its newest packet. On a distant ring, a
// lost packet holds the aru back while members with large windows fill the gap. The reserve lets the others send.
func (m *Machine) gapRoom(t *packet.Token) int64 {
	room := int64(t.ARU) + int64(m.cfg.MaxGap) - int64(t.Seq)
	if !m.isFar() {
		return room
	}
	share := min(room-int64(m.cfg.MaxGap/reserveParts), int64(m.cfg.LargestWindow()-m.flow.gapCut))
	return max(share, min(room, int64(reserveShare-m.visit.originated)))
}

// shareGap shortens the longest visit after each rotation that may have filled the gap. The aru rises at one member, so
// its successors would otherwise take all room each time.
func (m *Machine) shareGap(t *packet.Token) {
	f, c := &m.flow, &m.cfg
	usable := c.MaxGap - c.MaxGap/reserveParts
	longest := c.LargestWindow() - f.gapCut
	rotations := 2 // for which a packet stays in the gap
	if m.repair.sinceLoss < lossVisits {
		rotations++
	}
	if int(t.Seq-m.line.aru) >= usable {
		longest = max(longest*3/4, m.equalShare(usable/rotations))
	} else {
		longest += reserveShare
	}
	f.gapCut = max(c.LargestWindow()-longest, 0)
}

// equalShare divides the packets of a rotation among the recent senders. The largest one may keep its part, because a
// member with fixed windows does not yield.
func (m *Machine) equalShare(packets int) int {
	others, largest := 0, 0
	for _, h := range m.flow.visits {
		if m.isRecent(h) {
			others++
			largest = max(largest, m.units(h.bytes))
		}
	}
	return max(min(packets/(others+1), (packets-largest)/max(others, 1)), packets/(2*m.n))
}

// isRecent reports whether a member has sent packets in the last four rotations.
func (m *Machine) isRecent(h heardVisit) bool {
	return h.bytes > 0 && h.visit+4*uint64(m.n) >= m.accepted
}

// idleShare is the largest window that headroom may give to this member. Members with full windows share the
// packets that lighter senders do not use. An eighth of the global window and of the gap stays free for new senders.
func (m *Machine) idleShare() int {
	c := &m.cfg
	packets := min(c.TuneGlobal, c.MaxGap/2) // a packet stays in the gap for two rotations
	packets -= packets / reserveParts
	full := 1
	for _, h := range m.flow.visits {
		if !m.isRecent(h) {
			continue
		}
		// The rest of the last visit may follow the token, and retransmissions take a part of a full window.
		if sent := max(h.units, h.before); sent > c.Tune*3/4 {
			full++
		} else {
			packets -= sent
		}
	}
	return packets / full
}
