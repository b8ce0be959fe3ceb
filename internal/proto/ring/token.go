// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"net/netip"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/path"
	"evensong/internal/proto/rtt"
	"evensong/internal/proto/seq"
)

// rest is the state of an idle token: a member holds it, and others ask that member for it.
type rest struct {
	held     bool          // this member holds the token
	until    time.Duration // end of the hold; zero: not held since it came
	seq      seq.Num       // seq of the token at its last arrival
	arrivals int           // arrivals in a row with that seq and nothing to do
	asker    int           // member whose hurry ended the hold; -1: none
	skipped  bool          // this member sent the token past other members the last time

	hurried bool          // a hurry came while the token was away, so the next visit must not hold it
	hurryAt time.Duration // time of the next hurry that this member sends; zero: none
	asked   int           // member that got the last hurry; -1: none
	hurries int           // sent since the last visit
}

// away is the token while other members have it.
type away struct {
	since        time.Duration // when this member forwarded it
	copy         []byte        // for retransmission
	to           []netip.AddrPort
	retryAt      time.Duration // time of the next retransmission; zero: none
	lossAt       time.Duration // when the ring counts as lost
	trip         trip
	rotation     time.Duration // duration of the last rotation
	inHosts      time.Duration // the part of it that the token has waited for busy members
	busyRotation time.Duration // duration of the last rotation in which no member held the token; zero: unknown
	rotations    rtt.Estimator // of full rotations, see measurePath
	loaded       bool          // this member has sent new packets at its last visit, or the others have sent many
	self         bool          // in a ring of one: the token is on its way to this member
}

// Verdict is what Accept makes of a token.
type Verdict uint8

const (
	Dropped         Verdict = iota // not acceptable; nothing has changed
	Accepted                       // the caller calls Visit
	AcceptedInstall                // order installs the configuration, then calls Operational and Visit
	Held                           // this member holds the token, because the ring is idle
)

// idleArrivals is how many arrivals in a row with the same seq, a complete aru and no requests precede a hold.
// Deviation: the papers have one less. When the aru first arrives equal to seq, a member may have lowered it in that
// rotation, before the member that signed it raised it again. After two full rotations, all members have put this aru
// on the token twice, and so delivered the Safe messages.
const idleArrivals = 2

// Accept judges a token of this ring (ring.md, step 1). The caller lends t.
func (m *Machine) Accept(now time.Duration, t *packet.Token) Verdict {
	if m.phase == Lost || m.visit.due || m.rest.held || m.away.self || int(t.Sender) >= m.n || int(t.Sender) == m.me {
		return Dropped
	}
	// The next token comes from the predecessor, or from the member that held it. A later one comes if another member
	// skipped this one. Copies are dropped without a copy in return. Retransmission is the job of the own timer, and
	// answers would feed a storm on a network that duplicates packets (LIVE-9).
	if t.TokenSeq < m.expect || (t.TokenSeq-m.expect)%uint64(m.n) != 0 {
		return Dropped
	}
	// The new positions must follow the packets that this member holds, and fit its window. No member of this ring
	// sends other tokens. With one, this member could use a position twice, or request packets without end.
	if t.Seq < m.win.High() || t.Seq > m.win.Base()+storeSpan {
		return Dropped
	}
	m.away.inHosts = min(time.Duration(t.InHosts-m.token.InHosts)*time.Microsecond, now-m.away.since)
	rtr := append(m.token.RTR[:0], t.RTR...)
	m.token = *t
	m.token.RTR = rtr
	m.takeBrake(&m.token)
	m.take(now, t.TokenSeq)
	return m.judge(now)
}

// AddHostTime adds to t how long it has waited in this host. Accept follows.
func (m *Machine) AddHostTime(t *packet.Token, waited time.Duration) {
	t.InHosts += uint32(waited.Microseconds())
}

// judge decides what to do with the accepted token: install, hold, or visit.
func (m *Machine) judge(now time.Duration) Verdict {
	t := &m.token
	if m.phase == Recovering {
		m.visit.noHold = true
		// The install point is reached (recovery.md, step 4): since this member put that aru on the token, each member
		// could have lowered it. So all have the packets, and have promised.
		if m.recovery.put && t.HasInstall && t.ARU >= t.Install {
			return AcceptedInstall
		}
		return Accepted
	}
	switch {
	case t.ARU != t.Seq || len(t.RTR) != 0:
		m.rest.arrivals = 0
	case t.Seq != m.rest.seq:
		m.rest.arrivals = 1
	default:
		m.rest.arrivals++
	}
	m.rest.seq = t.Seq
	m.visit.noHold, m.rest.hurried = m.rest.hurried, false
	// Deviation: in the papers, the representative holds the token. The last sender probably sends next. All members
	// have all packets, so they know that member.
	if m.newest.sender != m.me || m.rest.arrivals <= idleArrivals || m.visit.noHold {
		return Accepted
	}
	// Deviation: the hold time begins when this member last forwarded the token, as for the members that wait for it. A
	// token that a loss has delayed must not be late again.
	until := min(m.away.since+m.idleRotation(), now+m.cfg.Hold)
	if until <= now {
		return Accepted
	}
	m.hold(until)
	return Held
}

// hold keeps the token.
func (m *Machine) hold(until time.Duration) {
	m.rest.held, m.visit.due = true, false
	m.rest.until = until
}

// Release ends the hold of the token. It reports whether this member held it. Then Visit must follow, which forwards
// it.
func (m *Machine) Release() bool {
	if !m.rest.held {
		return false
	}
	m.rest.held, m.visit.due, m.visit.noHold = false, true, true
	return true
}

// Wake tells that a message waits. It reports whether Visit must follow, because this member holds the token. If
// another member may hold it, this member sends a hurry.
func (m *Machine) Wake(now time.Duration, fx *Effects) bool {
	if m.phase != Operational {
		return false
	}
	if m.rest.held {
		m.rest.held, m.visit.due = false, true // Visit decides whether it stays
		return true
	}
	if m.n > 1 && m.last.quiet && m.rest.hurryAt == 0 {
		m.expectSign(now)
		if m.newest.sender == m.me {
			// The token is on its way to this member, or another one has asked for it.
			m.rest.asked, m.rest.hurryAt = m.me, now+m.hurryInterval()
		} else {
			m.sendHurry(now, fx)
		}
	}
	return false
}

// HandleHurry handles the hurry of a member. It reports whether Visit must follow.
func (m *Machine) HandleHurry(now time.Duration, from int) bool {
	if m.phase != Operational || from >= m.n || from == m.me {
		return false
	}
	if m.Release() {
		m.rest.asker = from
		return true
	}
	// Deviation: the next visit remembers a hurry that finds the token away. It may have crossed the token on the last
	// hop to its holder (P-34). In the papers, the sender asks again.
	m.rest.hurried = true
	m.expectSign(now)
	return false
}

// expectSign shortens the wait for a sign of the token that this member forwarded: a member wants it, so no other one
// may hold it.
func (m *Machine) expectSign(now time.Duration) {
	if m.away.retryAt == 0 {
		return
	}
	wait := m.Retransmit()
	if m.Travel() > 0 {
		// The hurry travels to the holder, and the token travels here.
		wait = min(wait, max(2*m.Travel(), m.cfg.TokenRetransmit/shortestWait))
	}
	m.away.retryAt = min(m.away.retryAt, now+wait)
}

// nearTime is the longest rotation in which a member with a message just waits for the token.
const nearTime = 2 * time.Millisecond

// TokenNear reports whether the token should arrive within nearTime, on a ring with a little to do. Under load, a visit
// must not spend time on looking for more messages.
func (m *Machine) TokenNear(now time.Duration) bool {
	return m.phase == Operational && m.n > 1 && !m.rest.held && !m.visit.due && !m.last.quiet && m.visit.sent <= lingerBurst &&
		m.away.rotation <= nearTime && now-m.away.since <= nearTime
}

// Asked reports whether a message waits, and this member has asked for a held token that has not come yet.
func (m *Machine) Asked() bool {
	return m.phase == Operational && m.n > 1 && m.rest.hurryAt != 0 && m.last.quiet
}

// Quiet reports whether the last visit and those before it had nothing to do.
func (m *Machine) Quiet() bool { return m.last.quiet && !m.away.loaded }

// Pass is Accept in a ring of one, whose member sends the token to itself.
func (m *Machine) Pass(now time.Duration) Verdict {
	if !m.Passing() {
		return Dropped
	}
	m.away.self = false
	m.take(now, m.token.TokenSeq)
	return m.judge(now)
}

// Passing reports whether Pass has a token to accept.
func (m *Machine) Passing() bool { return m.away.self && m.phase != Lost }

// Wait returns how long this member has been without a sign of the token, and the timeout for that.
func (m *Machine) Wait(now time.Duration) (wait, timeout time.Duration) {
	return m.cfg.TokenTimeout - (m.away.lossAt - now), m.cfg.TokenTimeout
}

// Away reports whether another member has the token.
func (m *Machine) Away() bool { return m.n > 1 && !m.rest.held && !m.visit.due }

func (m *Machine) buildCopy(t *packet.Token) {
	m.trimRequests(t, m.path.PacketBytes(true))
	m.away.copy = packet.AppendToken(m.away.copy[:packet.HeaderSize], t)
	m.sealer.Seal(m.away.copy, packet.KindToken)
}

// trimRequests keeps the lowest requests, as many as fit a datagram of so many bytes. Members repeat the others.
func (m *Machine) trimRequests(t *packet.Token, bytes int) {
	t.RTR = t.RTR[:min(len(t.RTR), packet.RangesIn(bytes))]
}

func (m *Machine) sendCopy(now time.Duration, fx *Effects) {
	if len(m.away.copy) > path.MinPacket {
		// The path may have dropped it for its length.
		m.trimRequests(&m.token, path.MinPacket)
		m.buildCopy(&m.token)
	}
	m.sealer.Seal(m.away.copy, packet.KindToken)
	fx.Sends = append(fx.Sends, packet.Send{To: m.away.to, Bytes: m.away.copy, Kind: packet.KindToken, Single: true})
	m.away.retryAt = now + m.away.trip.again(m.repeatInterval())
	m.repair.sinceLoss = 0
	fx.Retried++
	fx.Repeats++
}

// A late token may only be slow, and hurries of all members to all others would slow it further. So a member sends few
// of them, and at worst waits for the end of the hold.
const (
	maxHurries = 4  // between two visits
	hurryAllTo = 16 // members; in a larger ring, only the last sender gets hurries
)

// sendHurry asks the last sender for the token. If that did not help, a member of a small ring asks all members.
func (m *Machine) sendHurry(now time.Duration, fx *Effects) {
	to, again := m.addrs[m.newest.sender:][:1], m.newest.sender == m.rest.asked
	m.rest.asked = m.newest.sender
	switch m.rest.hurries++; {
	case m.rest.hurries > maxHurries && (again || m.n > hurryAllTo):
		m.rest.hurryAt = now + m.cfg.TokenTimeout
		return
	case again && m.n <= hurryAllTo:
		to = m.others
	case m.newest.sender == m.me:
		m.rest.hurryAt = now + m.hurryInterval()
		return
	}
	b := packet.AppendHurry(make([]byte, packet.HeaderSize, packet.HeaderSize+packet.HurrySize), packet.Hurry{Ring: m.id, Sender: uint16(m.me)})
	m.sealer.Seal(b, packet.KindHurry)
	fx.Sends = append(fx.Sends, packet.Send{To: to, Bytes: b, Kind: packet.KindHurry})
	m.rest.hurryAt = now + m.hurryInterval()
}

// Advance handles the timers due at now. It reports whether Visit must follow, because a hold has ended.
func (m *Machine) Advance(now time.Duration, fx *Effects) bool {
	if m.phase == Lost || m.n == 1 {
		return false
	}
	if m.rest.held {
		if now >= m.rest.until {
			return m.Release()
		}
		return false
	}
	if now >= m.away.lossAt {
		m.GiveUp()
		fx.Lost = TokenTimeout
		return false
	}
	if m.away.retryAt != 0 && now >= m.away.retryAt {
		m.sendCopy(now, fx)
	}
	m.advancePacer(now, fx)
	if m.rest.hurryAt != 0 && now >= m.rest.hurryAt {
		m.sendHurry(now, fx)
	}
	return false
}
