// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/health"
	"evensong/internal/proto/packet"
)

// A daemon behind a late path stays out while the others have a majority (LIVE-16). Unlike an unsound daemon, it cannot
// decide that itself, because its decision would arrive late too. So the others keep it out: their rows say that they
// do not hear it, and their timers ignore it. It does the same to them once it knows that it is the late one.
//
// The timers allow for a late member while it is in the ring. It leaves when its round trip has grown too much
// (mustLeave), when it blocks a merge, or when the ring changes for another reason.

// maxDistance is the longest round trip that counts as distance without settings: 300 ms, and a margin for jitter.
const maxDistance = 330 * time.Millisecond

// limitsAmong returns the limits for the paths to the living daemons. The headroom is the further delay with which a
// ring still forms under the timers for the usual distances. The Commit token needs two rotations.
func (m *Machine) limitsAmong(living set) health.Limits {
	limits := health.Limits{IsFixed: !m.followsDistance(), Distance: maxDistance}
	var longest, sum time.Duration
	for _, s := range m.order {
		if living.has(s) && !limits.IsFixed {
			longest = max(longest, m.rows[s].delay.Usual())
			sum += m.rows[s].delay.Usual()
		}
	}
	c := m.timers.conditions
	c.slowest = m.pace.Slowest
	c.distance = Distance{Rotation: max(longest, sum/2)}
	limits.Headroom = c.commitTimeout(&m.cfg, living.len())/2 - c.distance.Rotation
	if c.base > c.plainBase { // groups wait for a delay as long as for the token
		limits.Headroom = max(limits.Headroom, c.base)
	}
	if m.cfg.Wide { // releases form a ring up to this round trip
		c.slowest = WideTokenTimeout
		c.distance = Distance{}
		limits.Distance = c.commitTimeout(&m.cfg, living.len()) / 2
	}
	return limits
}

// limitsFor returns the limits for the path to r.
func (m *Machine) limitsFor(now time.Duration, r *row) health.Limits {
	limits := m.limits
	if !r.delay.Trip().Confirmed() && m.areMostPathsLate(now, r) {
		limits.Distance = 0 // the delay is this daemon's own, so it is not the distance of a newcomer
	}
	return limits
}

// areMostPathsLate reports whether most of the paths to the living daemons other than r are late.
func (m *Machine) areMostPathsLate(now time.Duration, r *row) bool {
	others := m.living(now)
	others.del(0)
	others.del(r.slot)
	return 2*m.latePaths().and(others).len() > others.len()
}

// latePaths returns the daemons to which this one measures a late path.
func (m *Machine) latePaths() (late set) {
	for _, s := range m.order {
		if m.rows[s].delay.IsLate() {
			late.add(s)
		}
	}
	return late
}

// slowEnds returns the end of each late path whose round trip from this daemon has grown clearly more. So all healthy
// daemons blame the same one, even if only one of them finds its path late.
func (m *Machine) slowEnds(now time.Duration, living set) set {
	slow := m.latePaths()
	isSlower := func(a, b int) bool {
		other := &m.rows[b].delay
		seemsHealthy := other.Trip().Known() && !other.WasLate(now)
		return b == 0 || (seemsHealthy && m.rows[a].delay.Growth() > 2*other.Growth()+nearRoundTrip)
	}
	for _, a := range m.order {
		ends := m.rows[a].delay.report.late.and(living)
		if !living.has(a) || ends.empty() {
			continue
		}
		for _, b := range m.order {
			switch {
			case !ends.has(b):
			case isSlower(a, b):
				slow.add(a)
			case isSlower(b, a):
				slow.add(b)
			}
		}
	}
	return slow
}

// findLate updates the set of late daemons. If the others have no majority, no daemon that counts is late.
func (m *Machine) findLate(now time.Duration) {
	living := m.living(now)
	m.limits = m.limitsAmong(living)
	late := m.slowEnds(now, living)
	voters := m.quorumOf(m.dataVoters).of
	var needed set
	if now < m.votesNeededUntil {
		needed = voters
	}
	lacksMajority := func() bool { return !late.and(living).empty() && !m.haveMajority(living.minus(late)) }
	m.isLateItself = !needed.has(0) && lacksMajority() && m.arePromptWithoutMe(living)
	if !m.isLateItself {
		late = late.minus(needed)
	}
	for _, helpers := range []set{voters, living} {
		if !m.isLateItself && lacksMajority() {
			late = late.minus(helpers)
		}
	}
	for _, s := range m.order {
		if m.late.has(s) && !late.has(s) {
			m.rows[s].forgive() // its delay explains the failures
		}
	}
	m.late = late
	m.areVotesNeeded = !needed.empty()
}

// arePromptWithoutMe reports whether other daemons have a majority with no late path among them.
func (m *Machine) arePromptWithoutMe(living set) bool {
	living.del(0)
	var prompt, late set
	for _, s := range m.order {
		ends := m.rows[s].delay.report.late
		if living.has(s) && 2*living.minus(ends).len() > living.len()+1 {
			prompt.add(s)
			late = late.union(ends)
		}
	}
	return m.haveMajority(prompt.minus(late))
}

// shuns reports whether this daemon keeps r out because r is late, or waits as an arrival.
func (m *Machine) shuns(r *row) bool {
	switch {
	case !m.late.has(r.slot) && !m.arrivals.waiting.has(r.slot):
		return false
	case m.attempt != nil:
		return !m.attempt.set.has(r.slot)
	}
	return m.state != StateOperational || !m.confSet.has(r.slot)
}

// mustLeave reports whether a daemon is late, and its round trip has grown by a token timeout. Without clients of
// groups, half of that is enough, because the daemon catches up afterwards.
func (m *Machine) mustLeave(slot int) bool {
	d, most := &m.rows[slot].delay, m.pace.Slowest
	hasGroups := !d.report.noGroups
	if m.isLateItself {
		hasGroups = m.usesGroups(m.rows[0].rowAt)
	}
	if !hasGroups {
		most /= 2
	}
	return m.late.has(slot) && d.Growth() >= most
}

// maybeReplaceLate ends a ring with a member that must leave. Any late member must leave if other daemons wait to
// join, because they may shun it. It reports whether it has ended the ring.
func (m *Machine) maybeReplaceLate(now time.Duration, fx *Effects) bool {
	late := m.late.and(m.confSet)
	if late.empty() || m.isLateItself {
		return false
	}
	prompt := m.confSet.minus(late)
	newcomers := m.extend(prompt, m.rows[0].heard.minus(late)).minus(prompt)
	isTooLate := func(s int) bool { return late.has(s) && m.mustLeave(s) }
	if newcomers.empty() && !slices.ContainsFunc(m.order, isTooLate) {
		return false
	}
	m.enterGather(now, ReasonLate, m.rows[m.lowest(late)].id, newcomers, nil, fx)
	return true
}

// watchDelays runs at each tick. It lets late voters in if updates wait for them, and writes the notes about delays.
func (m *Machine) watchDelays(now time.Duration, fx *Effects) {
	m.judgeTimers(now, fx)
	if !m.late.empty() {
		m.maybeCallVoters(now)
	}
	for _, s := range m.order {
		r := m.rows[s]
		switch {
		case !r.delay.isNoted && m.isKeptOutLate(now, r):
			r.delay.isNoted = true
			fx.Notes = append(fx.Notes, m.lateNote(r))
		case r.delay.isNoted && m.confSet.has(s) && m.isMajority(m.confSet):
			r.delay.isNoted = false
			if s == 0 {
				fx.Notes = append(fx.Notes, m.lateEndsNote())
			}
		}
	}
}

// maybeCallVoters lets the late voters in for a while if the majority lacks votes, for example because of a full disk.
// The bootstrap needs all voters.
func (m *Machine) maybeCallVoters(now time.Duration) {
	lacks := func(s int) bool { return m.conditionOf(now, s)&packet.LacksVoters != 0 }
	living := m.living(now)
	hasData := func(s int) bool { return m.rows[s].quorum.version.Epoch != 0 }
	haveAllVoters := m.quorumOf(m.dataVoters).of.and(living).len() == len(m.dataVoters)
	mayBootstrap := haveAllVoters && !slices.ContainsFunc(m.order, hasData)
	if mayBootstrap || slices.ContainsFunc(m.order, lacks) {
		var longest time.Duration
		for _, s := range m.order {
			if living.has(s) {
				longest = max(longest, m.rows[s].delay.Allowance())
			}
		}
		m.votesNeededUntil = now + health.Memory*(m.cfg.TokenTimeout+longest)
	}
}

// LateTrip returns the longest round trip to a late daemon, or zero.
func (m *Machine) LateTrip() (longest time.Duration) {
	for _, s := range m.order {
		if m.late.has(s) {
			longest = max(longest, m.rows[s].delay.Trip().Present())
		}
	}
	return longest
}

// lateNote returns the note that r is late. r may be this daemon.
func (m *Machine) lateNote(r *row) Note {
	if r.slot != 0 {
		return Note{Kind: NoteLate, Peer: r.id, RoundTrip: r.delay.Trip().Present()}
	}
	return Note{Kind: NoteLate, RoundTrip: m.rows[m.lowest(m.latePaths())].delay.Trip().Present()}
}

// lateEndsNote returns the note that this daemon is a member again, although it was late or still is.
func (m *Machine) lateEndsNote() Note {
	if m.describeOthers().Need {
		return Note{Kind: NoteNeeded, Reason: ReasonLate}
	}
	return Note{Kind: NoteLateEnds}
}

// isKeptOutLate reports whether a majority goes on without r because r is late. r may be this daemon.
func (m *Machine) isKeptOutLate(now time.Duration, r *row) bool {
	if r.slot != 0 {
		return m.late.has(r.slot) && !m.confSet.has(r.slot) && m.isLiving(now, r) && m.isMajority(m.confSet)
	}
	shunsMe := func(s int) bool {
		q := m.rows[s]
		isApart := !m.confSet.has(s) && !q.heard.has(0)
		return q.delay.IsLate() && isApart && m.isLiving(now, q) && m.isMajority(m.configurationOf(now, q))
	}
	return slices.ContainsFunc(m.order, shunsMe)
}

// Late returns the names of the daemons that stay out because their network or their program delays them, this one
// included.
func (m *Machine) Late(now time.Duration) (names []string) {
	for _, s := range m.order {
		r := m.rows[s]
		isSlow := m.conditionOf(now, s)&packet.StaysOut != 0 && m.whyOut(now, r) == ReasonLate
		if isSlow || m.isKeptOutLate(now, r) {
			names = append(names, r.id.Name)
		}
	}
	return names
}

// HandleSlow reports that the program which embeds this daemon slows it greatly. The owner calls it twice a second.
// A daemon with chosen timers, or with clients of groups, stays in until the token times out.
func (m *Machine) HandleSlow(now time.Duration, fx *Effects) {
	isUnsound := m.health.Slowed(m.healthTime(now))
	isSpared := m.cfg.FixedTimers || m.audience.OfThis || !m.cfg.Features.Has(evs.Level1)
	if isUnsound && !isSpared && m.isWithOthers() {
		m.maybeWithdraw(now, fx)
	}
}
