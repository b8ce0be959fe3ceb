// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/seq"
)

// paceStep is the shortest time between two timers of the pacer.
const paceStep = time.Millisecond

// pacer spreads the packets behind the token over the rotation. On the accelerated ring, no member requests them before
// the token has passed this member again.
type pacer struct {
	queue    []seq.Num // retransmissions, then new packets
	units    int       // window units that this visit has queued
	next     int       // index in queue
	firstNew seq.Num
	due      time.Duration // when the next packet should leave
	interval time.Duration // the time for one unit
	at       time.Duration // the timer; zero: no packet waits
	copyAt   time.Duration // when the token goes out a second time; zero: never
}

// postpone gives a packet to the pacer.
func (m *Machine) postpone(p *Packet) {
	m.pacer.queue = append(m.pacer.queue, p.Seq)
	m.pacer.units += m.units(len(p.Buf))
}

// pacedPackets returns how many of the new packets the pacer must send. A visit that fits the link needs none.
func (m *Machine) pacedPackets(sends []packet.Send, b batch) int {
	isTight := b.full && m.cfg.Tune != 0 && m.flow.control.FillsLink()
	if m.visit.sent <= m.burstWindow() && !isTight {
		return 0
	}
	room := m.flow.control.Head() - (m.visit.sent - b.units)
	for i := range sends {
		room -= m.units(len(sends[i].Bytes))
		if room < 0 {
			return len(sends) - i
		}
	}
	return 0
}

// startPacer takes over the last new packets, after the token has left.
func (m *Machine) startPacer(now time.Duration, packets int, fx *Effects) {
	p := &m.pacer
	p.firstNew = m.token.Seq - seq.Num(packets) + 1
	for n := p.firstNew; n <= m.token.Seq; n++ {
		m.postpone(m.Packet(n))
	}
	if len(p.queue) == 0 {
		return
	}
	p.interval = m.flow.control.Span() / time.Duration(max(m.flow.personal, m.visit.sent))
	// Neighbors get the token at almost the same time, and their packets should not meet in their common uplink. So
	// each member begins at another point of the first interval.
	stagger := p.interval * time.Duration(1+m.me*3%8) / 10
	p.due = now + p.interval*time.Duration(m.visit.sent-p.units) + stagger
	m.pace(now, fx)
}

// pace sends the packets that are due.
func (m *Machine) pace(now time.Duration, fx *Effects) {
	p := &m.pacer
	for p.next < len(p.queue) && p.due <= now+paceStep/2 {
		m.sendPaced(fx)
	}
	p.at = 0
	if p.next < len(p.queue) {
		p.at = max(p.due, now+paceStep)
	}
}

// flushPacer sends the rest of the last visit, because members may request it after the present one.
func (m *Machine) flushPacer(fx *Effects) {
	p := &m.pacer
	for p.next < len(p.queue) {
		m.sendPaced(fx)
	}
	*p = pacer{queue: p.queue[:0]}
}

func (m *Machine) sendPaced(fx *Effects) {
	p := &m.pacer
	next := m.Packet(p.queue[p.next])
	p.next++
	switch {
	case next == nil: // it has become stable
		return
	case next.Seq < p.firstNew:
		m.resend(next, m.repair.answered[next.Seq].times, fx)
	default:
		send := m.newSend()
		send.Bytes = next.Buf
		fx.Sends = append(fx.Sends, send)
	}
	p.due += p.interval * time.Duration(m.units(len(next.Buf)))
}

// advancePacer handles the timers of the pacer.
func (m *Machine) advancePacer(now time.Duration, fx *Effects) {
	p := &m.pacer
	if p.copyAt != 0 && now >= p.copyAt {
		p.copyAt = 0
		send := packet.Send{To: m.away.to, Bytes: m.away.copy, Kind: packet.KindToken, Single: true}
		fx.Sends = append(fx.Sends, send)
	}
	if p.at != 0 && now >= p.at {
		m.pace(now, fx)
	}
}
