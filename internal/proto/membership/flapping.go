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
)

// flapping counts the failures of this daemon. A failure is a stall that has ended a ring, or has delayed a change.
type flapping struct {
	failures  int
	countedAt time.Duration // the end of the last stall that has counted
	backAt    time.Duration // the last failure, or the return after it
	staysOut  bool
	watchAt   time.Duration // the next timer while it stays out; zero: none
}

// countStall counts a stall that has just ended as a failure. It reports whether this daemon begins to stay out.
func (m *Machine) countStall(now time.Duration, fx *Effects) bool {
	f, t := &m.flapping, m.cfg.TokenTimeout
	stalledAt := m.overload.lateAt
	if f.staysOut || stalledAt == f.countedAt || now-stalledAt > t {
		return false
	}
	if now-f.backAt > forgiveAfter*t {
		f.failures = 0
	}
	f.failures++
	f.countedAt = stalledAt
	f.backAt = now
	if f.failures < flapFailures || !m.cfg.Features.Has(evs.FeatureRollCall) || m.isNeeded() {
		return false
	}
	f.staysOut = true
	f.watchAt = now + t/watchParts
	fx.Notes = append(fx.Notes, Note{Kind: NoteStaysOut})
	return true
}

// stalledInChange handles a stall between two configurations, for which the other daemons have waited.
func (m *Machine) stalledInChange(now time.Duration, fx *Effects) {
	forming := m.state == StateCommit || m.state == StateRecover
	if !forming && m.state != StateGather {
		return
	}
	out := m.countStall(now, fx)
	switch {
	case !out:
	case forming:
		m.enterGather(now, ReasonFlapping, m.cfg.Me, set{}, nil, fx)
	default:
		m.beginGather(now, set{}, nil, fx)
	}
}

// maybeReturn ends the time out of the ring if this daemon is steady or needed.
func (m *Machine) maybeReturn(now time.Duration, fx *Effects) {
	f, t := &m.flapping, m.cfg.TokenTimeout
	if f.watchAt == 0 || now < f.watchAt {
		return
	}
	f.watchAt = now + t/watchParts
	steady := now-m.overload.lateAt >= steadyTime*t<<min(f.failures-flapFailures, steadyDoublings)
	if !steady && !m.isNeeded() {
		return
	}
	f.staysOut = false
	f.watchAt = 0
	f.backAt = now
	for _, s := range m.order { // the failures were this daemon's own
		r := m.rows[s]
		r.backoffUntil, r.vetoUntil, r.backoffStep = 0, 0, 0
	}
	kind := NoteNeeded
	if steady {
		kind = NoteSteady
	}
	fx.Notes = append(fx.Notes, Note{Kind: kind})
	m.sendSoon(now, 0, fx)
}

// isNeeded reports whether the other daemons are no sound majority.
func (m *Machine) isNeeded() bool { return !m.haveMajority(m.soundOthers()) }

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
	for _, names := range [...][]string{m.cfg.Listed, m.cfg.Voters, m.dataVoters} {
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
