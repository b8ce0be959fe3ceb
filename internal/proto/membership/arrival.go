// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"cmp"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// A change that brings a distant daemon into a near ring can outlast the leases of that ring's locks. So a working
// majority lets such a daemon wait briefly. Pause already allows for it, and the leases grow meanwhile.

const (
	// arrivalMargin is how much a newcomer may add to twice the rotation, and still fit the shortest lease.
	arrivalMargin = 50 * time.Millisecond
	// A newcomer waits for arrivalTime, in which programs renew their leases, and for the rotations of two commits.
	arrivalTime      = time.Second
	arrivalRotations = 4
	// arrivalLimit is how long after that wait a newcomer still counts, although it does not reach all members.
	arrivalLimit = 3 * time.Second
)

// arrivals are the distant daemons that are about to join the ring.
type arrivals struct {
	waiting  set      // this daemon shuns them
	distance Distance // of the ring with all of them
}

// findArrivals updates the arrivals for a ring with the distance d.
func (m *Machine) findArrivals(now time.Duration, d Distance) {
	m.arrivals = arrivals{distance: d}
	hasData := m.rows[0].quorum.version.Epoch != 0
	mayHaveLeases := hasData && m.Estimates() && m.state == StateOperational
	for _, s := range m.order {
		r := m.rows[s]
		trip := r.delay.Allowance()
		if mayHaveLeases && m.awaitsSample(now, r) {
			m.arrivals.waiting.add(s)
		}
		isDistant := mayHaveLeases && trip > d.Rotation+arrivalMargin
		if !isDistant || !m.mayArrive(now, r) {
			r.delay.arrivesAt = 0
			continue
		}
		r.delay.arrivesAt = cmp.Or(r.delay.arrivesAt, now+arrivalTime+arrivalRotations*d.Rotation)
		isNeeded := now < m.votesNeededUntil
		if now < r.delay.arrivesAt && !isNeeded {
			m.arrivals.waiting.add(s)
		}
		if now > r.delay.arrivesAt+arrivalLimit && !m.fitsRing(r) {
			continue
		}
		m.arrivals.distance.RoundTrip = max(m.arrivals.distance.RoundTrip, trip)
		m.arrivals.distance.Rotation += trip
	}
}

// awaitsSample reports whether r is a newcomer whose distance will soon be known. Its first packets have no stamp. A
// wait that began only with the stamps would spoil a merge that is under way.
func (m *Machine) awaitsSample(now time.Duration, r *row) bool {
	mayStamp := r.offersLevel1() && m.cfg.Features.Has(evs.Level1)
	if !mayStamp || r.delay.Trip().Known() || m.isLarge() || !m.mayArrive(now, r) {
		return false
	}
	r.delay.stampDue = cmp.Or(r.delay.stampDue, now+m.timers.window)
	return r.delay.stampAt != 0 || now < r.delay.stampDue
}

// lastingDistance returns ExpectedDistance without a delay that has ended. The timers allow for that a while longer,
// but a lease that rose now would delay the failover of locks for its whole length.
func (m *Machine) lastingDistance(now time.Duration) Distance {
	d := m.ExpectedDistance()
	var most time.Duration // no path between two other daemons is longer than the detour through this one
	for _, s := range m.order {
		r := m.rows[s]
		trip := r.delay.Trip().Present()
		isJustInstalled := now-m.since < longProbes*m.cfg.ProbeInterval
		if isJustInstalled && m.confSet.has(s) { // the samples are older than the rotations of the recovery
			trip = min(trip, m.recoveryTime)
		}
		if m.isExpected(now, r) {
			most = max(most, trip*9/4)
		}
	}
	if most >= d.RoundTrip {
		return d
	}
	return Distance{most, time.Duration(float64(d.Rotation) * float64(most) / float64(d.RoundTrip))}
}

// mayArrive reports whether r is outside this daemon's majority, and has no reason to stay out.
func (m *Machine) mayArrive(now time.Duration, r *row) bool {
	staysOut := m.late.has(r.slot) || r.condition&packet.StaysOut != 0
	return !staysOut && !m.confSet.has(r.slot) && m.isLiving(now, r) && m.isMajority(m.confSet)
}

// fitsRing reports whether r and all members hear each other.
func (m *Machine) fitsRing(r *row) bool {
	c := m.confSet
	c.add(r.slot)
	return m.isClique(c)
}

// ExpectedDistance returns the distance that Pause allows for. It includes the daemons that are about to join.
func (m *Machine) ExpectedDistance() Distance { return m.arrivals.distance }
