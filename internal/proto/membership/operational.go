// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// tickOperational sends a probe to all daemons. It checks whether all members still reach each other, and whether other
// daemons could join. It also checks whether the files still agree with the verdict on the primary configuration.
func (m *Machine) tickOperational(now time.Duration, fx *Effects) {
	m.refreshSelf(now)
	if r := m.unwelcome(); r != nil {
		m.enterGather(now, ReasonRemoved, r.ID, peers.Set{}, nil, fx)
		return
	}
	if a, b, ok := m.detector.OutOfReach(now); ok {
		who := b
		if who == 0 {
			who = a
		}
		m.enterGather(now, ReasonUnreachable, m.table.Rows[who].ID, peers.Set{}, nil, fx)
		return
	}
	if m.changedVerdict() {
		m.enterGather(now, ReasonPrimaryRule, m.cfg.Me, peers.Set{}, nil, fx)
		return
	}
	if r, newcomers := m.detector.LateMember(); r != nil {
		m.enterGather(now, ReasonLate, r.ID, newcomers, nil, fx)
		return
	}
	m.tickAt = now + m.jitter(m.timers.Probe)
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
	if m.table.Members.Len() > peers.LargeAt {
		return // so many probes at once would hold up the token
	}
	if m.state != StateOperational || m.tickAt == 0 || now < m.tickAt-m.timers.QuickProbe*2/5 {
		return
	}
	early := max(m.tickAt-now, 0)
	m.watchDelays(now, fx)
	m.takeCensus(now)
	if m.tickOperational(now, fx); m.state == StateOperational {
		m.tickAt += early
	}
}

// maybeMerge gathers with foreign daemons if all of them and all of us are mutual, and none is in back-off. A gathering
// daemon that proposes me has checked its own back-off. If mine counted too, each side would make the attempts of the
// other fail. trigger is the daemon whose packet led here, or nil.
func (m *Machine) maybeMerge(now time.Duration, trigger *peers.Row, fx *Effects) bool {
	if !m.membersSpoke() {
		return false
	}
	var done peers.Set
	for _, s := range m.table.Order {
		r := m.table.Rows[s]
		if m.table.Members.Has(s) || done.Has(s) || !m.foreign(now, r) {
			continue
		}
		group := m.groupOf(now, r)
		done = done.Union(group)
		done.Add(s)
		if group.Empty() {
			continue
		}
		blocked := false
		invited := r.State == packet.StateGather && !m.invited(r).Empty()
		for _, t := range m.table.Order {
			q := m.table.Rows[t]
			if group.Has(t) && (!m.foreign(now, q) || (!invited && now < m.backoffs.Of(q).backoffUntil)) {
				blocked = true
				break
			}
		}
		if blocked || !m.table.IsClique(m.table.Members.Union(group)) {
			continue
		}
		if trigger != nil && trigger != r && !group.Has(trigger.Slot) {
			trigger = nil
		}
		m.enterGather(now, ReasonMerge, r.ID, group, trigger, fx)
		return true
	}
	return false
}

// membersSpoke reports whether each member has sent its row since the configuration was installed. With the install, a
// member forgets which foreign daemons it heard. A merge before it hears them again would exclude it.
func (m *Machine) membersSpoke() bool {
	return !slices.ContainsFunc(m.table.Order, func(s int) bool {
		r := m.table.Rows[s]
		old := r.RowAt < m.table.Since || r.Ring != m.table.Ring // a slow member installs later than this daemon
		return s != 0 && m.table.Members.Has(s) && old
	})
}

// foreign reports whether r is alive outside of my configuration, by news from after its install.
func (m *Machine) foreign(now time.Duration, r *peers.Row) bool {
	if m.table.Members.Has(r.Slot) || !r.Usable() {
		return false
	}
	return r.RowAt >= m.table.Since && now-r.RowAt <= m.table.WindowOf(r) && m.table.Rows[0].Heard.Has(r.Slot)
}

// groupOf is the set of daemons that a merge with r would add: its configuration, or if it gathers, the daemons that it
// proposes together with us. Empty: no merge is possible yet.
func (m *Machine) groupOf(now time.Duration, r *peers.Row) peers.Set {
	var g peers.Set
	switch r.State {
	case packet.StateGather:
		g = m.invited(r).Minus(m.table.Members)
		g.Add(r.Slot)
	case packet.StateOperational:
		if r.Ring == m.prevRing || r.Ring == (evs.RingID{}) {
			return peers.Set{} // it has not yet noticed the end of this ring
		}
		g = m.table.ConfigurationOf(now, r).Minus(m.table.Members)
	case packet.StateForming, packet.StateLeaving:
		// Busy, or leaving.
	default:
		panic("membership: unknown state of a row")
	}
	return g
}

// maybeRegroup leaves the ring for one of a better rank, which would not have all its members. trigger is the daemon
// whose packet led here, or nil.
func (m *Machine) maybeRegroup(now time.Duration, trigger *peers.Row, fx *Effects) bool {
	if m.table.Rows[0].Heard.SubsetOf(m.table.Members) || !m.membersSpoke() {
		return false
	}
	living := m.table.Living(now) // a daemon that this one does not hear can be a member of the better ring
	goals := m.table.Goals(living)
	present := peers.Rank(goals, m.table.Members.And(living))
	if present == 0 {
		return false
	}
	next := m.table.Clique(living)
	newcomers := next.Minus(m.table.Members)
	if peers.Rank(goals, next) >= present || newcomers.Empty() {
		return false
	}
	isInvited := trigger != nil && next.Has(trigger.Slot) && !m.invited(trigger).Empty()
	wouldStay := func(r *peers.Row) bool { // it leaves members of its ring behind only for a better one
		ring := m.table.ConfigurationOf(now, r)
		wouldSplit := r.State == packet.StateOperational && !ring.SubsetOf(next)
		return wouldSplit && peers.Rank(goals, ring) <= peers.Rank(goals, next)
	}
	mustWait := func(s int) bool {
		r := m.table.Rows[s]
		isHeldBack := !isInvited && now < m.backoffs.Of(r).backoffUntil
		isBusy := !m.foreign(now, r) || r.State == packet.StateForming
		return newcomers.Has(s) && (isBusy || isHeldBack || wouldStay(r))
	}
	if slices.ContainsFunc(m.table.Order, mustWait) {
		return false
	}
	if !isInvited {
		trigger = nil
	}
	m.leaveRing(now, ReasonMerge, m.table.Rows[m.table.Lowest(newcomers)].ID, trigger, fx)
	m.beginGather(now, next, trigger, fx)
	return true
}

// BeginShortParts reports that the ring's long packets do not reach a member (parts.go).
func (m *Machine) BeginShortParts(member evs.ProcID) { m.sender.beginShortParts(member) }

// EndShortParts reports that a packet.BaseDatagram has reached the members.
func (m *Machine) EndShortParts(members []evs.ProcID) { m.sender.endShortParts(members) }
