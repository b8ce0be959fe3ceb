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
	// quickVerdicts is a time in halves of the token timeout: 375 ms by default.
	quickVerdicts = 3
)

// flapping counts the failures of this daemon. A failure is a stall of a whole token timeout, or a shorter one after
// which a timer of the others has run out. So roll calls do not change which stalls count. Only verdicts that follow
// each other within quickVerdicts count as well, to bound the changes that they cause.
type flapping struct {
	failures  int
	countedAt time.Duration // the end of the last stall that has counted
	backAt    time.Duration // the last failure, or the return after it
	accusedAt time.Duration // when a roll call last accused this daemon
	accusedIn evs.RingID    // and on which ring
	byVerdict bool          // the last failure was such a verdict
	staysOut  bool
	watchAt   time.Duration // the next timer while it stays out; zero: none
}

// countStall counts the last stall as a failure, if it has just ended. It reports whether this daemon begins to stay
// out.
func (m *Machine) countStall(now time.Duration, fx *Effects) bool {
	f, stalledAt := &m.flapping, m.overload.lateAt
	if f.staysOut || stalledAt == f.countedAt || now-stalledAt > m.timers.token {
		return false
	}
	f.countedAt = stalledAt
	f.byVerdict = false
	return m.countOwnFailure(now, fx)
}

// countOwnFailure reports whether this daemon begins to stay out after a failure.
func (m *Machine) countOwnFailure(now time.Duration, fx *Effects) bool {
	f, t := &m.flapping, m.cfg.TokenTimeout
	if now-f.backAt > forgiveAfter*t {
		f.failures = 0
	}
	f.failures++
	f.backAt = now
	if f.failures < flapFailures || !m.cfg.Features.Has(evs.FeatureRollCall) || m.isNeeded() {
		return false
	}
	f.staysOut = true
	f.watchAt = now + t/watchParts
	fx.Notes = append(fx.Notes, Note{Kind: NoteStaysOut})
	return true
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
	if !quick || now-f.countedAt <= m.cfg.TokenTimeout/watchParts { // one stall counts once
		return
	}
	f.byVerdict = true
	out := m.countOwnFailure(now, fx)
	if out {
		m.withdraw(now, fx)
	}
}

// isWithOthers reports whether other daemons may wait for this one.
func (m *Machine) isWithOthers() bool {
	changing := m.state == StateGather || m.state == StateCommit || m.state == StateRecover
	return changing || m.state == StateOperational && m.confSet.len() > 1
}

// withdraw leaves the ring or the change for a ring of this daemon alone.
func (m *Machine) withdraw(now time.Duration, fx *Effects) {
	if m.state == StateGather {
		m.beginGather(now, set{}, nil, fx)
		return
	}
	m.enterGather(now, ReasonFlapping, m.cfg.Me, set{}, nil, fx)
}

// maybeReturn ends the time out of the ring if this daemon is steady or needed. If only verdicts keep it out, it also
// returns when roll calls may no longer accuse it.
func (m *Machine) maybeReturn(now time.Duration, fx *Effects) {
	f, t := &m.flapping, m.cfg.TokenTimeout
	if f.watchAt == 0 || now < f.watchAt {
		return
	}
	f.watchAt = now + t/watchParts
	calm := now - max(m.overload.lateAt, f.backAt)
	kind := NoteSteady
	switch {
	case calm >= steadyTime*t<<min(f.failures-flapFailures, steadyDoublings):
	case f.byVerdict && m.Condition(now)&packet.Accusable == 0, m.isNeeded():
		kind = NoteNeeded
		f.failures = 0
	default:
		return
	}
	f.staysOut = false
	f.watchAt = 0
	f.backAt = now
	for _, s := range m.order { // the failures were this daemon's own
		r := m.rows[s]
		r.backoffUntil, r.vetoUntil, r.backoffStep = 0, 0, 0
	}
	fx.Notes = append(fx.Notes, Note{Kind: kind})
	m.sendSoon(now, 0, fx)
}

// isNeeded reports whether the other daemons are no sound majority, or lack this voter. Their voters can have a full
// disk or no copy.
func (m *Machine) isNeeded() bool {
	sound := m.soundOthers()
	lacking := slices.ContainsFunc(m.order, func(s int) bool {
		return sound.has(s) && m.rows[s].condition&packet.LacksVoters != 0
	})
	return lacking && slices.Contains(m.dataVoters, m.cfg.Me.Name) || !m.haveMajority(sound)
}

// soundOthers returns the other daemons that take part and are not starved. Their age counts from the newest row,
// because all rows seem old after a stall of this daemon.
func (m *Machine) soundOthers() (sound set) {
	newest := never
	for _, s := range m.order {
		if s != 0 {
			newest = max(newest, m.rows[s].rowAt)
		}
	}
	for _, s := range m.order {
		r := m.rows[s]
		takesPart := s != 0 && r.usable() && !r.refused && !r.kept && newest-r.rowAt <= m.windowOf(r)
		if takesPart && !m.isStarvedPeer(r) {
			sound.add(s)
		}
	}
	return sound
}

// isStarvedPeer reports whether r says that it is starved. Daemons of older releases say that only by their timers.
func (m *Machine) isStarvedPeer(r *row) bool {
	if r.features.Has(evs.FeatureRollCall) {
		return r.condition&packet.Starved != 0
	}
	return m.hasSlowedDown(r)
}

// haveMajority reports whether some daemons would form a ring with a majority.
func (m *Machine) haveMajority(cand set) bool {
	for c := range m.cliques(cand) {
		if m.isMajority(c) {
			return true
		}
	}
	return false
}

// isMajority reports whether c has more than half of the listed daemons, and of each list of voters. Without a list of
// daemons, all known ones count.
func (m *Machine) isMajority(c set) bool {
	known := 0
	for _, s := range m.order {
		if m.rows[s].usable() {
			known++
		}
	}
	if m.cfg.Listed == nil && 2*c.len() <= known {
		return false
	}
	for _, names := range append([][]string{m.cfg.Listed, m.cfg.Voters, m.dataVoters}, m.pastVoters...) {
		present := 0
		for _, s := range m.order {
			if c.has(s) && slices.Contains(names, m.rows[s].id.Name) {
				present++
			}
		}
		if len(names) > 0 && 2*present <= len(names) {
			return false
		}
	}
	return true
}

// SetDataVoters names the voters of the replicated data, of which a majority needs more than half. The machine keeps
// the slice.
func (m *Machine) SetDataVoters(names []string) { m.dataVoters = names }

// SetLacksVoters says whether updates of the replicated data wait while voters are absent.
func (m *Machine) SetLacksVoters(lacks bool) { m.lacksVoters = lacks }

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
