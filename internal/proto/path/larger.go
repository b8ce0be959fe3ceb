// SPDX-License-Identifier: Apache-2.0

package path

import (
	"time"

	"evensong/internal/proto/packet"
)

// larger finds out whether packets of Config.Larger bytes reach every member. Only a member with much to send asks,
// with a question of that length. Its packets may be that long from the next visit on.
//
// Where larger packets must not be fragmented (jumbo frames, loopback), a question arrives only if the path carries it
// whole. Where they may (Config.LargerCut), the system takes datagrams one by one. Handing it one of 22 fragments is a
// twentieth of the work, but one lost fragment loses them all. So retransmissions end larger packets for eight token
// timeouts. Those within a short time are forgiven once, as late and not lost.
//
// A path that stops carrying larger packets without a word costs a configuration: a packet with a place in the order
// must arrive. The next ring begins with usual ones.
type larger struct {
	questions
	open   bool          // packets may be larger
	group  bool          // the questions went to the group address
	late   time.Duration // when retransmissions were last forgiven; zero: never
	failed bool          // a larger packet that must not be fragmented was retransmitted twice
	rest   time.Duration // no question before
}

const (
	minLoad       = 17 // units of the last visit that make larger packets worth a question: no lone sender has so many
	doubtPatience = 4  // token timeouts in which packets stay larger without all answers
	lateShare     = 25 // token timeout divided by this: members may request packets that were late together
)

// PacketReason is why packets are at most as long as they are.
type PacketReason uint8

const (
	PacketsGiven  PacketReason = iota // the configured length, which stays
	PacketsUsual                      // larger ones do not reach every member, or this member never had enough to send
	PacketsLarger                     // larger ones reach every member
	PacketsShort                      // longer ones do not reach every member
	PacketsProbed                     // whether longer ones reach every member is not known yet
)

// String is a short phrase for operators.
func (r PacketReason) String() string {
	return [...]string{
		PacketsGiven:  "as configured",
		PacketsUsual:  "size of an Ethernet frame",
		PacketsLarger: "larger packets reach all daemons",
		PacketsShort:  "larger packets do not reach all daemons",
		PacketsProbed: "size of an Ethernet frame, until a larger packet reaches all daemons",
	}[r]
}

// PacketBytes returns how long a packet may be. far says that a member is far behind. Packets then have the usual
// length, since every member keeps what one lacks.
func (m *Machine) PacketBytes(far bool) int {
	if m.usesRepeaters() {
		return min(m.mtu.bytes, m.route.bytes)
	}
	if m.larger.open && !m.Single() && !far {
		return m.cfg.Larger
	}
	return m.mtu.bytes
}

func (m *Machine) visitLarger(now time.Duration, load int, fx *Effects) {
	l := &m.larger
	if m.cfg.Larger <= m.cfg.PacketBytes || m.n < 2 {
		return
	}
	switch {
	case l.open && (l.failed || l.doubt && m.cfg.LargerCut && !m.forgives(now)):
		l.rest = now + doubtRest*m.cfg.TokenTimeout
		m.askLarger(now, false)
	case l.wanted == nil, l.group != m.group.open: // another path
		m.askLarger(now, false)
	case l.open && l.doubt && l.answered() && now-l.since >= doubtRest*m.cfg.TokenTimeout:
		m.askLarger(now, true)
	case l.open && now-l.since >= doubtPatience*m.cfg.TokenTimeout && !l.answered():
		l.open = false
	case !l.open && l.answered():
		l.open, l.doubt, l.failed, l.since = true, false, false, now
	}
	if load >= minLoad && now >= l.askAt && !l.answered() {
		m.ask(now, &l.questions, m.cfg.Larger, packet.Send{To: m.others, Kind: packet.KindSize, Ring: m.group.open, Whole: !m.cfg.LargerCut}, fx)
	}
}

// askLarger begins to ask. open says that packets stay larger meanwhile.
func (m *Machine) askLarger(now time.Duration, open bool) {
	l := &m.larger
	l.open, l.group, l.failed = open, m.group.open, false
	m.restart(now, max(now, l.rest), &l.questions, func(int) bool { return true })
}

// forgives reports whether retransmissions of fragmented packets count as late and not lost: once in a token timeout.
// On a line that loses a fragment in a thousand, one packet in fifteen is lost to one of three others.
func (m *Machine) forgives(now time.Duration) bool {
	l := &m.larger
	switch since := now - l.late; {
	case l.late == 0 || since >= m.cfg.TokenTimeout:
		l.late = max(now, 1)
	case since > m.cfg.TokenTimeout/lateShare:
		return false
	}
	l.doubt = false
	return true
}
