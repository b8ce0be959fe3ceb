// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// Links between sites have queues and short outages that do not follow their round trips, and little bandwidth. Unless
// an operator has chosen the timers, two rules apply beside distant daemons (delay.md).
//
// A daemon with clients of groups asks for WideTokenTimeout, because a member of a group never catches up after an
// exclusion. And each daemon stretches the intervals of its Joins and probes, so that they fit a budget.

const (
	// siteMemory is how long a silent daemon, and a client of groups that has left, still count for both rules.
	siteMemory = time.Minute
	// proofTime is how long a path must be distant before it lengthens timeouts, because a start can overload hosts.
	proofTime = time.Second
	// probeBudget is the rate of a daemon's probes to distant daemons, in bytes a second.
	probeBudget = 3000
	// budgetFrom is the number of distant peers from which it applies, so that three daemons keep their quick failover.
	budgetFrom = 3
	// The budget assumes these bytes for a probe with its headers, for each row beside its name, and for each other
	// daemon in a brief packet.
	probeBytes = 130
	rowBytes   = 80
	namedBytes = 12
)

// sites is the state of both rules.
type sites struct {
	distant      set  // the recent daemons that are distant, or seem so by their first samples
	mayBeDistant bool // see WideMargin
	asksWide     bool // this daemon announces WideTokenTimeout

	// The timers are wide from wideFrom on; zero: no daemon asks for that. Leases allow for them until leasesUntil.
	wideFrom, leasesUntil time.Duration

	told [3]uint8 // the stretch in the last packets to all
}

// usesGroups reports whether clients of this daemon have lately joined groups or sent messages.
func (m *Machine) usesGroups(now time.Duration) bool {
	return m.audience.UsesGroups || now < m.audience.groupsUntil
}

// adaptsToSites reports whether the two rules apply.
func (m *Machine) adaptsToSites() bool { return m.Estimates() && m.cfg.Features.Has(evs.Level2) }

// isRecent reports whether r counts for the two rules.
func (r *row) isRecent(now time.Duration) bool {
	return r.slot != 0 && !r.kept && now-r.rowAt <= siteMemory
}

// chooseWidth decides whether the timers are wide. Leases rise before the timeouts do, and fall after them.
func (m *Machine) chooseWidth(now time.Duration) (isWide bool) {
	x := &m.sites
	x.asksWide, x.mayBeDistant = false, false
	isAsked := false
	for _, s := range m.order {
		r := m.rows[s]
		if !m.adaptsToSites() || !r.isRecent(now) {
			continue
		}
		hasLasted := r.delay.Trip().Known() && now-r.delay.NearAt() >= proofTime
		isProven := hasLasted && r.delay.Trip().Confirmed()
		isLikely := isProven || (hasLasted && m.confSet.has(s))
		x.mayBeDistant = x.mayBeDistant || (isLikely && r.delay.MayBeDistant())
		x.asksWide = x.asksWide || (isProven && r.delay.IsDistant() && m.usesGroups(now))
		isAsked = isAsked || (r.asksWide && m.isExpected(now, r))
	}
	if !x.asksWide && !isAsked {
		x.wideFrom = 0
		return false
	}
	var lead time.Duration
	if m.rows[0].lists.IsUsed() {
		lead = arrivalTime + arrivalRotations*m.timers.distance.Rotation
	}
	x.wideFrom = cmp.Or(x.wideFrom, max(now+lead, 1))
	x.leasesUntil = now + m.timers.window
	return now >= x.wideFrom
}

// isExpected reports whether r is a member, or is living.
func (m *Machine) isExpected(now time.Duration, r *row) bool {
	return m.confSet.has(r.slot) || m.isLiving(now, r)
}

// chooseStretch sets the factors of c for the budget. A daemon announces a higher factor three times before it uses it.
func (m *Machine) chooseStretch(now time.Duration, c *conditions) {
	var distant, unmeasured set
	brief := probeBytes + len(m.cfg.Facts) + rowBytes + len(m.cfg.Me.Name)
	whole := brief
	most := packet.MaxStretch * m.cfg.ProbeInterval / c.scale(m.cfg.ProbeInterval, byRotation|byTraffic)
	c.slowestStretch = 1
	told := c.plainBase
	if m.sites.asksWide {
		told = c.base
	}
	for _, s := range m.order {
		r := m.rows[s]
		if !r.isRecent(now) || !r.usable() || r.hasDeparted {
			continue
		}
		whole += rowBytes + len(r.id.Name)
		brief += namedBytes
		theirs, trip := r.delay.report.stretch, r.delay.Trip()
		if r.delay.IsDistant() && trip.Confirmed() {
			distant.add(s)
		}
		if !m.isExpected(now, r) {
			continue
		}
		if !trip.Confirmed() && trip.Least() > nearRoundTrip {
			distant.add(s)
		}
		if !trip.Known() && r.offersLevel1() {
			unmeasured.add(s)
		}
		if !m.late.has(s) || m.confSet.has(s) || m.isLateItself {
			c.slowestStretch = max(c.slowestStretch, theirs)
		}
		if r.timeout != 0 && !r.features.Has(evs.Level2) { // its waits follow only the announced token timeout
			most = min(most, told/c.own)
		}
	}
	if !distant.empty() || c.slowestStretch > 1 { // their samples may be lost on a full link
		distant = distant.union(unmeasured)
	}
	if !m.adaptsToSites() {
		distant = set{}
	}
	m.sites.distant = distant
	if distant.len() < budgetFrom {
		most = 1
	}
	wholes := 1
	if c.living > largeAt {
		wholes = relayTargets
	}
	need := time.Duration(wholes*whole+(distant.len()-wholes)*brief) * time.Second / probeBudget
	c.toldStretch = packet.StretchUpTo(int(min(need/c.scale(m.cfg.ProbeInterval, byRotation|byTraffic), most)))
	c.stretch = min(c.toldStretch, max(slices.Min(m.sites.told[:]), 1))
	c.slowestStretch = max(c.slowestStretch, c.toldStretch)
}

// sendToSites sends a Join or probe to at most largeAt addresses. Only one distant daemon in turn gets all rows,
// because the bursts of a site's daemons must fit the queue of their uplink.
func (m *Machine) sendToSites(now time.Duration, kind packet.Kind, to []netip.AddrPort, fx *Effects) {
	var brief []netip.AddrPort
	for _, s := range m.order {
		r := m.rows[s]
		if m.sites.distant.has(s) && r.usable() && slices.Contains(to, r.addr) {
			brief = append(brief, r.addr)
		}
	}
	slots := m.fresh(now)
	if len(brief) >= budgetFrom {
		turn := m.rnd.IntN(len(brief))
		brief = slices.Delete(brief, turn, turn+1)
		to = slices.DeleteFunc(to, func(a netip.AddrPort) bool { return slices.Contains(brief, a) })
		m.sendJoin(now, brief, kind, m.briefJoin(kind, slots), fx)
	}
	m.sendJoin(now, to, kind, m.wholeJoin(kind, slots), fx)
}

// noteStretchTold follows a packet to all daemons.
func (m *Machine) noteStretchTold() {
	told := &m.sites.told
	copy(told[1:], told[:])
	told[0] = m.timers.toldStretch
}
