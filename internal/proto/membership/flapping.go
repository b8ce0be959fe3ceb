// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// A daemon that stalls again and again would end each ring that takes it in. So it stays out until it is steady, unless
// the majority needs it (LIVE-13). The daemon decides that itself: only it sees all its stalls, and members with
// different vetoes could tear each other apart. Its row then says that it hears no daemon, which all releases respect.

const (
	// flapFailures is how many failures make a daemon stay out. Each follows the last within forgiveAfter.
	flapFailures = 3
	// steadyTime is how many token timeouts without a stall end that. Each further failure doubles it, up to
	// steadyDoublings times.
	steadyTime      = 8
	steadyDoublings = 2
	// watchParts divides the token timeout. A daemon that stays out sets a timer after each part, to notice stalls.
	watchParts = 8
	// quickVerdicts is the longest gap, in half token timeouts, at which a second accusation counts as a failure.
	quickVerdicts = 3
)

// flapping counts the failures of this daemon. A failure is a stall of a token timeout, or a shorter stall that a
// timeout follows. So roll calls do not change which stalls count. An accusation soon after the previous one also
// counts, to bound the changes that roll calls cause.
type flapping struct {
	failures     int
	countedAt    time.Duration // the end of the last stall that has counted
	backAt       time.Duration // the last failure, or the return after it
	accusedAt    time.Duration // the last accusation by a roll call, or the return if that followed within calmTime
	accusedIn    evs.RingID    // the ring of that accusation
	isReturning  bool          // the daemon has installed no majority ring since then
	byAccusation bool          // the last failure was such an accusation
	excusable    bool          // the last failure was a short stall, and the change has not ended yet
	backBefore   time.Duration // backAt without the last failure
	staysOut     bool
	soundAt      time.Duration // when the others last were a sound majority, while it stays out
	watchAt      time.Duration // the next timer while it stays out; zero: none
}

// countStall counts the last stall as a failure, if it has just ended. It reports whether this daemon begins to stay
// out.
func (m *Machine) countStall(now time.Duration, fx *Effects) bool {
	f, stalledAt := &m.flapping, m.overload.lateAt
	if f.staysOut || stalledAt == f.countedAt || now-stalledAt > m.timers.token {
		return false
	}
	f.countedAt = stalledAt
	f.byAccusation = false
	out := m.countOwnFailure(now, fx)
	f.excusable = !out && m.overload.absence < m.timers.token
	return out
}

// maybeExcuseStall runs at an install. It takes back the failure for a short stall if the majority has kept this
// daemon, and has lost a member that was silent in the last gather. The silent member explains the timeout.
func (m *Machine) maybeExcuseStall(gone set) {
	f := &m.flapping
	isSilent := func(s int) bool { return gone.has(s) && m.rows[s].spokeAt < m.gatheredAt }
	if f.excusable && slices.ContainsFunc(m.order, isSilent) && m.isMajority(m.confSet) {
		f.failures--
		f.backAt = f.backBefore
	}
	f.excusable = false
}

// countOwnFailure reports whether this daemon begins to stay out after a failure.
func (m *Machine) countOwnFailure(now time.Duration, fx *Effects) bool {
	f, t := &m.flapping, m.cfg.TokenTimeout
	if now-f.backAt > forgiveAfter*t {
		f.failures = 0
	}
	f.failures++
	f.excusable = false
	f.backBefore = f.backAt
	f.backAt = now
	if f.failures < flapFailures || !m.cfg.Features.Has(evs.FeatureRollCall) {
		return false
	}
	if m.isNeeded() || !m.othersAreSound() {
		return false
	}
	f.staysOut = true
	f.soundAt = now
	f.watchAt = now + t/watchParts
	fx.Notes = append(fx.Notes, Note{Kind: NoteStaysOut})
	return true
}

// isFailing reports whether the next failure would make this daemon stay out.
func (m *Machine) isFailing(now time.Duration) bool {
	f := &m.flapping
	return f.failures >= flapFailures-1 && now-f.backAt <= forgiveAfter*m.cfg.TokenTimeout
}

// blameStall counts the last stall, because the others have waited in vain.
func (m *Machine) blameStall(now time.Duration, fx *Effects) {
	if !m.isWithOthers() {
		return
	}
	out := m.countStall(now, fx)
	if out {
		m.withdraw(now, fx)
	}
}

// HandleAccused reports that a roll call on the present ring accuses this daemon.
func (m *Machine) HandleAccused(now time.Duration, fx *Effects) {
	f := &m.flapping
	if f.staysOut || f.accusedIn == m.ring || !m.isWithOthers() {
		return
	}
	quick := now-f.accusedAt < m.cfg.TokenTimeout*quickVerdicts/2
	f.accusedAt = now
	f.accusedIn = m.ring
	f.isReturning = true
	if !quick || now-f.countedAt <= m.cfg.TokenTimeout/watchParts { // one stall counts once
		return
	}
	f.countedAt = m.overload.lateAt
	f.byAccusation = true
	out := m.countOwnFailure(now, fx)
	if out {
		m.withdraw(now, fx)
	}
}

// noteReturn runs at an install. The gap to the next accusation counts from the return, because a starved daemon can
// need most of that gap to merge (LIVE-12).
func (m *Machine) noteReturn(now time.Duration) {
	f := &m.flapping
	if !f.isReturning || !m.isMajority(m.confSet) {
		return
	}
	f.isReturning = false
	if now-f.accusedAt < calmTime*m.cfg.TokenTimeout {
		f.accusedAt = now
	}
}

// isWithOthers reports whether other daemons may wait for this one.
func (m *Machine) isWithOthers() bool {
	changing := m.state == StateGather || m.state == StateCommit || m.state == StateRecover
	inRing := m.state == StateOperational && m.confSet.len() > 1
	return (changing || inRing) && !m.outside()
}

// withdraw leaves the ring or the change for a ring of this daemon alone.
func (m *Machine) withdraw(now time.Duration, fx *Effects) {
	if m.state == StateGather {
		m.beginGather(now, set{}, nil, fx)
		return
	}
	m.enterGather(now, ReasonFlapping, m.cfg.Me, set{}, nil, fx)
}

// maybeReturn ends the time out of the ring if this daemon is steady or needed. If accusations keep it out, it also
// returns when roll calls may no longer accuse it.
func (m *Machine) maybeReturn(now time.Duration, fx *Effects) {
	f, t := &m.flapping, m.cfg.TokenTimeout
	if f.watchAt == 0 || now < f.watchAt {
		return
	}
	stalled := now-f.watchAt > t
	f.watchAt = now + t/watchParts
	if stalled {
		return // the packets that have waited meanwhile come first
	}
	calm := now - max(m.overload.lateAt, f.backAt)
	spared := f.byAccusation && m.Condition(now)&packet.Accusable == 0
	if m.othersAreSound() {
		f.soundAt = now
	}
	allStarve := now-f.soundAt > 2*calmTime*t // a change alone can starve the others for calmTime
	kind := NoteSteady
	switch {
	case calm >= steadyTime*t<<min(f.failures-flapFailures, steadyDoublings):
	case spared || allStarve || m.isNeeded():
		kind = NoteNeeded
		f.failures = 0
	default:
		return
	}
	f.staysOut = false
	f.watchAt = 0
	f.backAt = now
	for _, s := range m.order { // the failures were this daemon's own
		m.rows[s].forgive()
	}
	fx.Notes = append(fx.Notes, Note{Kind: kind})
	m.sendSoon(now, 0, fx)
}

// noteFlapping notes when r begins to stay out.
func (r *row) noteFlapping(fx *Effects) {
	out := r.condition&packet.StaysOut != 0
	if out && !r.toldFlapping {
		fx.Notes = append(fx.Notes, Note{Kind: NotePeerStaysOut, Peer: r.id})
	}
	r.toldFlapping = out
}

// Flapping returns the names of the daemons that stay out because they stall again and again, this one included.
func (m *Machine) Flapping(now time.Duration) (names []string) {
	for _, s := range m.order {
		r := m.rows[s]
		saysSo := r.condition&packet.StaysOut != 0 && r.usable() && !r.refused && now-r.spokeAt <= m.flapMemory(r)
		if saysSo || s == 0 && m.flapping.staysOut {
			names = append(names, r.id.Name)
		}
	}
	return names
}

// flapMemory is how long a daemon that stays out may be silent, and still counts as flapping.
func (m *Machine) flapMemory(r *row) time.Duration {
	return max(m.windowOf(r), forgiveAfter*m.cfg.TokenTimeout)
}
