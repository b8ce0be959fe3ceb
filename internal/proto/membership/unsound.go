// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/health"
	"evensong/internal/proto/packet"
)

// Package health says when this daemon is unsound and stays out (LIVE-13). This file gives it the inputs, and acts on
// its results. The row of a daemon that stays out says that it hears no daemon, which all releases respect.

// healthTime returns the time for an input of package health.
func (m *Machine) healthTime(now time.Duration) health.Time {
	return health.Time{Now: now, Timeout: m.timers.base, Token: m.timers.nearStall}
}

// describeOthers summarizes the other daemons for package health.
func (m *Machine) describeOthers() health.Others {
	able := m.others(func(r *row) bool { return r.condition&(packet.StaysOut|packet.Lossy) == 0 })
	weak := m.others(func(r *row) bool { return r.condition&packet.Failing != 0 || m.isStarvedPeer(r) })
	return health.Others{
		Sound: m.areSoundMajority(able.minus(weak)),
		Need:  m.isVoteNeeded() || !m.haveMajority(able),
	}
}

// isVoteNeeded reports whether updates at other daemons may wait for the vote of this one.
func (m *Machine) isVoteNeeded() bool {
	lacking := m.others(func(r *row) bool { return r.condition&packet.LacksVoters != 0 })
	return !lacking.empty() && slices.Contains(m.dataVoters, m.cfg.Me.Name)
}

// maybeStayOut runs after an input that has found this daemon unsound. It reports whether it begins to stay out.
func (m *Machine) maybeStayOut(now time.Duration, fx *Effects) bool {
	if !m.cfg.Features.Has(evs.FeatureRollCall) || !m.health.MaybeLeave(m.healthTime(now), m.describeOthers()) {
		return false
	}
	fx.Notes = append(fx.Notes, Note{Kind: NoteStaysOut, Reason: m.whyOut(now, m.rows[0])})
	return true
}

// whyOut returns the reason why the unsound daemon r stays out. r may be this daemon.
func (m *Machine) whyOut(now time.Duration, r *row) Reason {
	c := r.condition
	isSlow := r.delay.report.isSlow
	if r.slot == 0 {
		c = m.Condition(now)
		isSlow = m.health.BlamesProgram()
	}
	switch {
	case c&packet.Lossy != 0:
		return ReasonUnreachable
	case isSlow:
		return ReasonLate
	}
	return ReasonFlapping
}

// maybeWithdraw is maybeStayOut. It also leaves the ring or the change for a ring of this daemon alone.
func (m *Machine) maybeWithdraw(now time.Duration, fx *Effects) bool {
	if !m.maybeStayOut(now, fx) {
		return false
	}
	switch {
	case !m.isWithOthers():
	case m.state == StateGather:
		m.beginGather(now, set{}, nil, fx)
	default:
		m.enterGather(now, m.whyOut(now, m.rows[0]), m.cfg.Me, set{}, nil, fx)
	}
	return true
}

// isWithOthers reports whether other daemons may wait for this one.
func (m *Machine) isWithOthers() bool {
	changing := m.state == StateGather || m.state == StateCommit || m.state == StateRecover
	inRing := m.state == StateOperational && m.confSet.len() > 1
	return (changing || inRing) && !m.outside()
}

// blameStall counts the last stall, because the others have timed out on this daemon. hasHung says that the stall took
// a whole token timeout.
func (m *Machine) blameStall(now time.Duration, hasHung bool, fx *Effects) {
	if m.isWithOthers() && m.health.Waited(m.healthTime(now), hasHung) {
		m.maybeWithdraw(now, fx)
	}
}

// HandleAccused reports that a roll call on the present ring accuses this daemon.
func (m *Machine) HandleAccused(now time.Duration, fx *Effects) {
	if m.isWithOthers() && m.health.Accused(m.healthTime(now)) {
		m.maybeWithdraw(now, fx)
	}
}

// tellInstalled tells package health of a new configuration, which lacks some members.
func (m *Machine) tellInstalled(now time.Duration, gone set) {
	wasSilent := func(s int) bool { return gone.has(s) && m.rows[s].spokeAt < m.gatheredAt }
	m.health.Installed(m.healthTime(now), m.isMajority(m.confSet), slices.ContainsFunc(m.order, wasSilent))
}

// watchAt returns when maybeReturn must be called; zero: never.
func (m *Machine) watchAt() time.Duration {
	if m.state == StateLeaving || m.state == StateLeft {
		return 0
	}
	return m.health.Deadline()
}

// maybeReturn lets this daemon return to the ring if it is steady or needed.
func (m *Machine) maybeReturn(now time.Duration, fx *Effects) {
	if m.watchAt() == 0 || now < m.watchAt() {
		return
	}
	condition := m.Condition(now)
	reason := m.whyOut(now, m.rows[0])
	why := m.health.Watch(m.healthTime(now), m.describeOthers(), condition&packet.Accusable != 0)
	if why == health.NoReturn {
		return
	}
	for _, s := range m.order { // the failures were this daemon's own
		m.rows[s].forgive()
	}
	kind := NoteSteady
	if why == health.Needed || m.describeOthers().Need { // with only one link left, a lossy daemon seems steady
		kind = NoteNeeded
	}
	if m.isVoteNeeded() {
		m.forgetLoss() // otherwise the daemon leaves again before an update commits
	}
	fx.Notes = append(fx.Notes, Note{Kind: kind, Reason: reason})
	m.sendSoon(now, 0, fx)
}

// takeCondition takes the condition in a packet of r, and notes when r begins to stay out.
func (m *Machine) takeCondition(r *row, c packet.Condition, fx *Effects) {
	newFlags := c &^ r.condition
	r.condition = c
	if newFlags&packet.StaysOut != 0 {
		fx.Notes = append(fx.Notes, Note{Kind: NotePeerStaysOut, Peer: r.id, Reason: m.whyOut(r.heardAt, r)})
	}
}
