// SPDX-License-Identifier: Apache-2.0

// Package path probes how the datagrams of one member of a ring reach the others: whether a group address reaches all
// of them, how long packets may be, and whether packets that are larger than usual get through. It also
// finds the repeaters that pass packets on in other segments.
//
// Package ring calls Visit at each visit of the token, before it sends packets. The answers hold for all packets of
// that visit. Probes are questions that each receiver answers to the sender alone. Each member probes for itself, since
// its packets may arrive where those of another member do not. A new ring begins anew, with what works on any path.
package path

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// Config describes datagrams. Lengths include their headers.
type Config struct {
	Group        *Group        // address that reaches several members with one datagram; nil: none
	PacketBytes  int           // usual length of packets
	Larger       int           // length to try for a member with much to send; zero: none
	LargerCut    bool          // the network may fragment larger packets
	Overhead     int           // bytes that the shell adds to each datagram
	Distant      bool          // the ring spans several sites
	TokenTimeout time.Duration // unit of all times here
}

// Effects collects what an input wants done.
type Effects struct {
	Sends     []packet.Send
	Reach     Reach // ReachAll or ReachLacks if operators must know of a change; else zero
	PathKnown bool  // a search for the longest packets has ended, see Limit
}

// Machine probes the paths of one member. Its methods must not be called concurrently.
type Machine struct {
	cfg    Config
	id     evs.RingID
	me, n  int
	addrs  []netip.AddrPort // all members
	others []netip.AddrPort // all other members
	sealer *packet.Sealer
	answer []byte // the last answer to a question

	group  group
	mtu    mtu
	larger larger

	repeater repeater
	route    route
}

// New returns the machine of member me of ring id, whose members have these addresses. others lacks that of me.
func New(cfg Config, id evs.RingID, me int, addrs, others []netip.AddrPort, sealer *packet.Sealer, now time.Duration) *Machine {
	m := &Machine{cfg: cfg, id: id, me: me, n: len(addrs), addrs: addrs, others: others, sealer: sealer, answer: make([]byte, packet.HeaderSize+packet.QuestionSize)}
	m.startGroup(now)
	m.startMTU(now)
	return m
}

// Visit decides how the packets of a visit of the token go, and probes if it is time to. load is how many units of
// packets this member originated at its last visit.
func (m *Machine) Visit(now time.Duration, operational bool, load int, fx *Effects) {
	m.visitGroup(now, operational, fx)
	m.visitMTU(now, fx)
	if operational {
		m.visitLarger(now, load, fx)
		m.visitRepeater(now, fx)
		m.visitRoute()
	}
}

// SetTokenTimeout changes the unit of all times.
func (m *Machine) SetTokenTimeout(t time.Duration) { m.cfg.TokenTimeout = t }

// Retransmitted reports that a packet of this member, of so many bytes, was retransmitted. The path may be the reason.
// again says that an earlier retransmission did not arrive.
func (m *Machine) Retransmitted(bytes int, again bool) {
	m.group.doubt, m.mtu.doubt, m.larger.doubt = true, true, true
	m.mtu.urgent = m.mtu.urgent || again
	m.larger.failed = m.larger.failed || again && bytes > m.cfg.PacketBytes && !m.cfg.LargerCut
}

// HandleQuestion answers a question of another member, or takes the answer to one of this member. A member also answers
// if it has no group address or larger packets itself: the question has arrived.
func (m *Machine) HandleQuestion(k packet.Kind, p packet.Question, fx *Effects) {
	q := &m.group.questions
	switch {
	case k == packet.KindOffer:
		q = &m.repeater.offer
	case k == packet.KindSize && p.Number&repeatMark != 0:
		q = &m.repeater.probe
	case k == packet.KindSize:
		q = &m.larger.questions
	}
	from, asker := int(p.Sender), int(p.Asker)
	switch {
	case from >= m.n || asker >= m.n || from == m.me:
	case from == asker:
		m.send(m.answer, asker, p.Number, packet.Send{To: m.addrs[asker : asker+1], Kind: k}, fx)
	case asker == m.me && k == packet.KindSize && p.Number&probeMark != 0:
		m.acknowledged(from, p.Number)
	case asker == m.me && p.Number > q.before && p.Number <= q.number:
		q.wanted[from] = false
	}
}

// send sends a question, or the answer to one of member asker. It fills b.
func (m *Machine) send(b []byte, asker int, number uint32, s packet.Send, fx *Effects) {
	packet.AppendQuestion(b[:packet.HeaderSize], packet.Question{Ring: m.id, Sender: uint16(m.me), Asker: uint16(asker), Number: number})
	m.sealer.Seal(b, s.Kind)
	s.Bytes = b
	fx.Sends = append(fx.Sends, s)
}

// questions asks some members the same question until all have answered.
type questions struct {
	wanted []bool // by member: has not answered
	number uint32 // of the last question
	before uint32 // answers to questions up to this one do not count
	askAt  time.Duration
	every  time.Duration // from the next question to the one after it
	since  time.Duration // start of the questions, or time of the last answer
	doubt  bool          // since then, a packet of this member was retransmitted
	buf    []byte
}

// Times, in token timeouts.
const (
	firstWait   = 32 // one divided by this: from the first question to the second. Each further wait is twice as long,
	longestWait = 40 // up to this one
	doubtRest   = 8  // doubts wait for so long: on a network that loses much, there is always one
)

// restart forgets all answers. The next question follows at the time at.
func (m *Machine) restart(now, at time.Duration, q *questions, asked func(member int) bool) {
	if q.wanted == nil {
		q.wanted = make([]bool, m.n)
	}
	for i := range q.wanted {
		q.wanted[i] = i != m.me && asked(i)
	}
	q.before, q.doubt, q.askAt, q.every, q.since = q.number, false, at, m.cfg.TokenTimeout/firstWait, now
}

// answered reports whether no answer is missing.
func (q *questions) answered() bool { return !slices.Contains(q.wanted, true) }

// ask sends the next question, a datagram of so many bytes.
func (m *Machine) ask(now time.Duration, q *questions, bytes int, s packet.Send, fx *Effects) {
	if q.buf == nil {
		q.buf = make([]byte, bytes)
	}
	q.number++
	m.send(q.buf, m.me, q.number, s, fx)
	q.askAt, q.every = now+q.every, min(2*q.every, longestWait*m.cfg.TokenTimeout)
}

// Members are indexes of members.
type Members []int

// Names returns the names of these members out of all.
func (m Members) Names(all []evs.ProcID) []string {
	names := make([]string, len(m))
	for i, k := range m {
		names[i] = all[k].Name
	}
	return names
}

// Status is a picture of the paths for operators.
type Status struct {
	Packets PacketReason // why packets are at most as long as they are
	Path    Limit
	Group   GroupStatus
}

// Status returns the state of the paths, as far as it is known.
func (m *Machine) Status() Status {
	s := Status{
		Path:  Limit{Full: m.cfg.PacketBytes + m.cfg.Overhead, Bytes: m.mtu.bytes + m.cfg.Overhead, Short: m.mtu.short},
		Group: m.groupStatus(),
	}
	switch {
	case m.Single() && len(m.mtu.short) > 0:
		s.Packets = PacketsShort
	case m.Single():
		s.Packets = PacketsProbed
	case m.larger.open:
		s.Packets = PacketsLarger
	case m.cfg.Larger > 0:
		s.Packets = PacketsUsual
	}
	return s
}

// CheckInvariants states what holds between inputs.
func (m *Machine) CheckInvariants() error {
	switch p := &m.mtu; {
	case m.larger.open && (m.larger.wanted == nil || m.cfg.Larger == 0):
		return fmt.Errorf("ring %v: larger packets %+v of %d bytes", m.id, m.larger, m.cfg.Larger)
	case p.bytes > m.cfg.PacketBytes || p.bytes < MinPacket || m.n > 1 && len(p.best) != m.n:
		return fmt.Errorf("ring %v: packets of %d bytes, at most %d; %+v", m.id, p.bytes, m.cfg.PacketBytes, *p)
	}
	return nil
}
