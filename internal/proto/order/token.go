// SPDX-License-Identifier: Apache-2.0

package order

import (
	"time"

	"evensong/internal/proto/congestion"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/ring"
)

// SetSocketWait sets how long the next datagrams have waited in this host.
func (m *Machine) SetSocketWait(d time.Duration) { m.socketWait = max(d, 0) }

func (m *Machine) handleToken(now time.Duration, body []byte, fx *Effects) {
	t := &m.token
	if packet.ParseToken(body, t) != nil {
		m.drop(DropPacket)
		return
	}
	r := m.ring
	switch {
	case m.next != nil && t.Ring == m.next.conf.ID.New:
		r = m.next.ring
		m.membership.HandleToken(now, t.Ring, &m.mfx)
	case m.ring != nil && t.Ring == m.conf.ID.New:
	default:
		m.drop(DropForeign)
		return
	}
	wait, timeout := r.Wait(now)
	r.AddHostTime(t, m.socketWait)
	verdict := r.Accept(now, t)
	if verdict == ring.Dropped {
		m.drop(DropToken)
		m.ringEffects(now, r, fx)
		return
	}
	m.membership.HandleTokenWait(now, wait, timeout)
	if m.cfg.Trace {
		m.trace(fx, evs.Trace{Kind: evs.TraceToken, Conf: evs.RegularID(r.ID()), Number: t.TokenSeq})
	}
	m.accepted(now, r, verdict, fx)
}

// accepted continues after ring r has accepted a token.
func (m *Machine) accepted(now time.Duration, r *ring.Machine, verdict ring.Verdict, fx *Effects) {
	switch verdict {
	case ring.AcceptedInstall:
		m.install(now, fx)
		m.visit(now, r, fx)
	case ring.Accepted:
		m.visit(now, r, fx)
	case ring.Held:
		m.deliver(&m.cursor, r.Stable(), fx)
		if m.wantsToken() && r.Wake(now, &m.rfx) {
			m.visit(now, r, fx)
		}
	}
}

// maxRoundsAlone bounds the rounds of one visit. A ring with one member gets its token back at once, and would
// otherwise keep other inputs waiting.
const maxRoundsAlone = 8

// visit lets ring r, which has the token, do its work. If the token stays, visit delivers the messages that are ready.
// Otherwise, Deliver does.
func (m *Machine) visit(now time.Duration, r *ring.Machine, fx *Effects) {
	for round := 1; ; round++ {
		var src ring.Source = m.backlog
		switch {
		case m.next != nil && r == m.next.ring:
			src = &m.next.source
		case m.leaveAnnounced:
			src = &m.nothing
		}
		r.Visit(now, src, &m.rfx)
		fx.Trace = append(fx.Trace, m.originations...)
		m.originations = m.originations[:0]
		m.ringEffects(now, r, fx)
		if m.next != nil && r == m.next.ring {
			if r.Promised() {
				m.promise()
			}
			m.deliver(&m.next.cursor, 0, fx)
			// All members have unwrapped these, and a ring's storage is limited.
			r.Discard(min(m.next.cursor.pos, r.Stable()))
		} else if r == m.ring {
			if r.Away() {
				m.more = true
				if r.Quiet() && r.Bottleneck() == congestion.None { // probes must not follow a burst into its queue
					m.membership.Awake(now, &m.mfx)
				}
				return
			}
			m.deliver(&m.cursor, r.Stable(), fx)
			r.Discard(min(m.cursor.pos, r.Stable()))
			if m.cursor.pos < r.ARU() && !r.Asking() && r.Release() {
				continue // a Safe message waits for the token to come round
			}
		}
		if round == maxRoundsAlone || !r.Passing() || !m.pass(now, r, fx) {
			return
		}
	}
}

// pass returns the token of a ring with one member to it, and reports whether the ring needs a visit.
func (m *Machine) pass(now time.Duration, r *ring.Machine, fx *Effects) bool {
	switch r.Pass(now) {
	case ring.Dropped:
		return false
	case ring.AcceptedInstall:
		m.install(now, fx)
		return true
	case ring.Accepted:
		return true
	}
	m.deliver(&m.cursor, r.Stable(), fx)
	return m.wantsToken() && r.Wake(now, &m.rfx)
}

// ringEffects moves the sends of ring r to fx, and adds its counters to the statistics. It notes changes of reach and
// path, and tells membership if the ring has failed.
func (m *Machine) ringEffects(now time.Duration, r *ring.Machine, fx *Effects) {
	e := &m.rfx
	fx.Sends = append(fx.Sends, e.Sends...)
	m.stats.Retried += uint64(e.Retried)
	m.stats.TokenRepeats += uint64(e.Repeats)
	if e.Repeats > 0 {
		if !r.HasFullLink() { // more probes would add to the full link's queue
			m.membership.HandleStall(now)
		}
		wait, timeout := r.Wait(now)
		if wait > timeout/2 {
			m.membership.HandleOverdue(now)
		}
	}
	m.stats.Sent += uint64(e.Sent)
	m.stats.Rotations += uint64(e.Released)
	lost, suspect, reach, path := e.Lost, e.Suspect, e.Reach, e.PathKnown
	e.Reset()
	if lost == 0 && reach == 0 && !path {
		return
	}
	members := m.conf.Members
	if m.next != nil && r == m.next.ring {
		members = m.next.conf.Members
	}
	if reach != 0 {
		noteReach(reach, r.Status().Group, members, fx)
	}
	if path {
		m.handlePath(r.Status().Path, members, fx)
	}
	if lost == 0 {
		return
	}
	if m.cfg.Trace {
		m.trace(fx, evs.Trace{Kind: evs.TraceTokenLost, Conf: evs.RegularID(r.ID())})
	}
	switch lost {
	case ring.MemberCannotReceive:
		m.membership.Suspect(now, members[suspect], membership.ReasonFailedToReceive, &m.mfx)
	case ring.CannotReceive:
		// Alone in the next configuration: with the others it would fail them again.
		m.membership.Suspect(now, m.cfg.Me, membership.ReasonFailedToReceive, &m.mfx)
	default:
		m.membership.HandleTokenLost(now, membership.ReasonTokenLost, &m.mfx)
	}
}

// TokenAsked reports whether the holder of the ring's token was asked for it, and has not passed it yet.
func (m *Machine) TokenAsked() bool { return m.ring != nil && m.next == nil && m.ring.Asked() }

// TokenNear reports whether the ring's token should arrive in a moment. Messages submitted until then are sent as early
// as those submitted at once.
func (m *Machine) TokenNear(now time.Duration) bool {
	return m.ring != nil && m.next == nil && m.ring.TokenNear(now)
}
