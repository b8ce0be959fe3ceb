// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/health"
	"evensong/internal/proto/packet"
)

// Unless an operator has chosen the timers, they follow the round trips between the members of the ring, or between the
// candidates of a change. Each daemon reports its longest path and the path to its successor, so all of them compute
// about the same distance. timers.go derives the times from it.

// nearRoundTrip is the longest round trip of a local network.
const nearRoundTrip = health.NearRoundTrip

// Distance is the delay of the network that the timers allow for. Both times are zero on a local network.
type Distance struct {
	RoundTrip time.Duration // the longest round trip between two members
	Rotation  time.Duration // how long a token travels in one rotation
}

// Estimates reports whether the timers follow the measured round trips, because an operator has not chosen them.
func (m *Machine) Estimates() bool {
	isChosen := m.cfg.FixedTimers || m.cfg.Local || m.cfg.TokenTimeout != defaultTokenTimeout
	return !isChosen && m.cfg.Features.Has(evs.Level1)
}

// counted returns the daemons whose paths the timers allow for, with this one. Chosen timers allow for none, so all
// daemons count there, for TimersTooShort.
func (m *Machine) counted(now time.Duration) set {
	c := m.confSet
	switch {
	case !m.Estimates():
		return m.living(now)
	case m.attempt != nil:
		c = m.attempt.set
	case m.state == StateGather:
		c = m.expected.union(m.proposal)
	}
	for _, s := range m.order {
		if m.shuns(m.rows[s]) || m.rows[s].condition&packet.StaysOut != 0 {
			c.del(s)
		}
	}
	c.add(0)
	return c
}

// ownTrips returns the longest round trip from this daemon to one of c, and the round trip to its successor in c.
func (m *Machine) ownTrips(c set) (longest, next time.Duration) {
	for _, s := range m.order {
		if c.has(s) {
			longest = max(longest, m.allowanceFor(m.rows[s]))
		}
	}
	return longest, m.allowanceFor(m.neighbor(c, 1))
}

// allowanceFor returns the round trip to r for which the timers allow. It is the usual round trip on each path of a
// starved minority, whose first stalls may have passed for distance (LIVE-13). So it is for a member that must leave.
func (m *Machine) allowanceFor(r *row) time.Duration {
	isDispensable := m.endsAtStarvedMinority(r) && !m.areVotesNeeded
	if (isDispensable || m.mustLeave(r.slot)) && m.Estimates() {
		return r.delay.Usual()
	}
	return r.delay.Allowance()
}

// distanceOf returns the distance in a ring of the daemons c, which include this one.
func (m *Machine) distanceOf(c set) Distance {
	longest, hops := m.ownTrips(c)
	for _, s := range m.order {
		r := m.rows[s]
		switch {
		case !c.has(s):
		case m.mustLeave(s): // it may not know that yet
			hops += m.allowanceFor(r)
		default:
			longest = max(longest, r.delay.report.longest)
			hops += r.delay.report.next
		}
	}
	if longest <= nearRoundTrip {
		return Distance{}
	}
	return Distance{RoundTrip: longest, Rotation: max(hops/2, longest)}
}

// followsDistance reports whether the timers follow the distance. A ring with a released daemon keeps that daemon's
// timers.
func (m *Machine) followsDistance() bool {
	isReleasedMember := func(s int) bool { return m.confSet.has(s) && m.rows[s].isReleased() }
	return m.Estimates() && !slices.ContainsFunc(m.order, isReleasedMember)
}

// distanceInForce returns the distance for the timers.
func (m *Machine) distanceInForce(now time.Duration) Distance {
	if !m.followsDistance() {
		return Distance{}
	}
	return m.distanceOf(m.counted(now))
}

// TimersTooShort reports whether an operator has chosen timers with which the living daemons can hardly form one ring.
// If so, it returns a token timeout that fits their round trips.
func (m *Machine) TimersTooShort() (need time.Duration, areTooShort bool) {
	return m.neededTimeout, m.neededTimeout != 0
}

// judgeTimers updates the result of TimersTooShort, and notes when the timers become too short.
func (m *Machine) judgeTimers(now time.Duration, fx *Effects) {
	was := m.neededTimeout
	m.neededTimeout = 0
	if m.Estimates() {
		return
	}
	living := m.living(now)
	d := m.distanceOf(living)
	fits := 2*d.Rotation <= m.commitTimeout(living.len()) && d.RoundTrip <= m.timers.gather
	isLasting := func(s int) bool { // a burst of load does not lengthen the shortest round trip
		trip := m.rows[s].delay.Trip()
		return living.has(s) && trip.Confirmed() && 3*trip.Least() >= d.RoundTrip
	}
	if fits || !slices.ContainsFunc(m.order, isLasting) {
		return
	}
	// The commit timeout is about half of the token timeout.
	m.neededTimeout = (2 * commitRotations * d.Rotation).Truncate(defaultTokenTimeout) + defaultTokenTimeout
	if was == 0 {
		fx.Notes = append(fx.Notes, Note{Kind: NoteTimersTooShort, RoundTrip: d.RoundTrip})
	}
}
