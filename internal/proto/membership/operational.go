// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// tickOperational sends a probe to all daemons. It checks whether all members still reach each other, and whether other
// daemons could join. It also checks whether the files still agree with the verdict on the primary configuration.
func (m *Machine) tickOperational(now time.Duration, fx *Effects) {
	m.refreshSelf(now)
	if r := m.unwelcome(); r != nil {
		m.enterGather(now, ReasonRemoved, r.id, set{}, nil, fx)
		return
	}
	if a, b, ok := m.outOfReach(now); ok {
		who := b
		if who == 0 {
			who = a
		}
		m.enterGather(now, ReasonUnreachable, m.rows[who].id, set{}, nil, fx)
		return
	}
	if m.changedVerdict() {
		m.enterGather(now, ReasonPrimaryRule, m.cfg.Me, set{}, nil, fx)
		return
	}
	if m.maybeReplaceLate(now, fx) {
		return
	}
	m.tickAt = now + m.jitter(m.timers.probe)
	m.sendNow(now, fx)
	m.noteMissing(now, fx)
	if !m.maybeMerge(now, nil, fx) {
		m.maybeRegroup(now, nil, fx)
	}
}

// Awake says that the token of an idle ring has woken this daemon, and soon wakes all others. Work that is due soon is
// done at once, to save all daemons a wake-up: half of all wake-ups of an idle ring were probes. The next probe is
// delayed by as much as this one was early.
func (m *Machine) Awake(now time.Duration, fx *Effects) {
	if m.confSet.len() > largeAt {
		return // so many probes at once would hold up the token
	}
	if m.state != StateOperational || m.tickAt == 0 || now < m.tickAt-m.timers.quickProbe*2/5 {
		return
	}
	early := max(m.tickAt-now, 0)
	m.watchDelays(now, fx)
	m.takeCensus(now)
	if m.tickOperational(now, fx); m.state == StateOperational {
		m.tickAt += early
	}
}

// outOfReach finds two members that have not been mutual for the reach timeout. A configuration whose members do not
// all reach each other works while its token does, but ends in endless retransmissions (P-11, LIVE-5).
func (m *Machine) outOfReach(now time.Duration) (a, b int, found bool) {
	mu := m.mutual(m.confSet)
	var next []apart
	// The old pairs are in the order of the loop below. If a member's place has changed, its time starts again.
	old := m.apart
	for i, s := range m.order {
		if !m.confSet.has(s) || m.confSet.subsetOf(mu[s]) {
			continue
		}
		for _, t := range m.order[i+1:] {
			if !m.confSet.has(t) || mu[s].has(t) {
				continue
			}
			since := now
			for _, o := range old {
				if o.a == s && o.b == t {
					since = o.since
					break
				}
			}
			if now-since > m.timers.reach && !found {
				a, b, found = s, t, true
			}
			if len(next) < maxApart {
				next = append(next, apart{s, t, since})
			}
		}
	}
	m.apart = next
	return a, b, found
}

// maxApart bounds how many pairs are timed at once. Further pairs wait for their turn.
const maxApart = 256

// maybeMerge gathers with foreign daemons if all of them and all of us are mutual, and none is in back-off. A gathering
// daemon that proposes me has checked its own back-off. If mine counted too, each side would make the attempts of the
// other fail. trigger is the daemon whose packet led here, or nil.
func (m *Machine) maybeMerge(now time.Duration, trigger *row, fx *Effects) bool {
	if !m.membersSpoke() {
		return false
	}
	var done set
	for _, s := range m.order {
		r := m.rows[s]
		if m.confSet.has(s) || done.has(s) || !m.foreign(now, r) {
			continue
		}
		group := m.groupOf(now, r)
		done = done.union(group)
		done.add(s)
		if group.empty() {
			continue
		}
		blocked := false
		invited := r.state == packet.StateGather && !m.invited(r).empty()
		for _, t := range m.order {
			if q := m.rows[t]; group.has(t) && (!m.foreign(now, q) || !invited && now < q.backoffUntil) {
				blocked = true
				break
			}
		}
		if blocked || !m.isClique(m.confSet.union(group)) {
			continue
		}
		if trigger != nil && trigger != r && !group.has(trigger.slot) {
			trigger = nil
		}
		m.enterGather(now, ReasonMerge, r.id, group, trigger, fx)
		return true
	}
	return false
}

// membersSpoke reports whether each member has sent its row since the configuration was installed. With the install, a
// member forgets which foreign daemons it heard. A merge before it hears them again would exclude it.
func (m *Machine) membersSpoke() bool {
	return !slices.ContainsFunc(m.order, func(s int) bool {
		r := m.rows[s]
		old := r.rowAt < m.since || r.ring != m.ring // a slow member installs later than this daemon
		return s != 0 && m.confSet.has(s) && old
	})
}

// foreign reports whether r is alive outside of my configuration, by news from after its install.
func (m *Machine) foreign(now time.Duration, r *row) bool {
	return !m.confSet.has(r.slot) && r.usable() && r.rowAt >= m.since && now-r.rowAt <= m.windowOf(r) && m.rows[0].heard.has(r.slot)
}

// groupOf is the set of daemons that a merge with r would add: its configuration, or if it gathers, the daemons that it
// proposes together with us. Empty: no merge is possible yet.
func (m *Machine) groupOf(now time.Duration, r *row) set {
	var g set
	switch r.state {
	case packet.StateGather:
		g = m.invited(r).minus(m.confSet)
		g.add(r.slot)
	case packet.StateOperational:
		if r.ring == m.prevRing || r.ring == (evs.RingID{}) {
			return set{} // it has not yet noticed the end of this ring
		}
		g = m.configurationOf(now, r).minus(m.confSet)
	case packet.StateForming, packet.StateLeaving:
		// Busy, or leaving.
	default:
		panic("membership: unknown state of a row")
	}
	return g
}

// configurationOf is the set of daemons that report the same ring as r.
func (m *Machine) configurationOf(now time.Duration, r *row) (g set) {
	for _, s := range m.order {
		if q := m.rows[s]; s != 0 && q.ring == r.ring && q.usable() && now-q.rowAt <= m.windowOf(q) {
			g.add(s)
		}
	}
	return g
}
