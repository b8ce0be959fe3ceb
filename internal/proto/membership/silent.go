// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/health"
	"evensong/internal/proto/packet"
)

// Package order finds silent members by roll call. This file says when a ring may do that, and takes the verdict. Each
// daemon says in its Joins and probes whether it takes part, and whether the others may accuse it (LIVE-14).

// RollCall is the setting for roll calls.
type RollCall uint8

const (
	// RollCallAuto calls the roll only with the default timers, and only where no program would notice (Audience).
	RollCallAuto RollCall = iota
	// RollCallOn calls the roll whatever programs notice.
	RollCallOn
	// RollCallOff keeps each ring with this daemon from calling the roll.
	RollCallOff
)

// Rings of so many daemons call the roll. Two cannot tell which of them is silent.
const (
	MinRollCall = 3
	MaxRollCall = largeAt
)

// Audience says which programs at this daemon would notice a short exclusion.
type Audience struct {
	OfThis bool // of this daemon: they use groups or messages
	OfAny  bool // of any daemon: they ask for the primary mark, or many groups make each change slow

	UsesGroups bool // one of them has joined a group or sent a message, unlike the commands for status and data
}

// audience has the programs that notice exclusions. They count for health.CalmTime longer, so that short sessions do
// not cause a packet each.
type audience struct {
	Audience
	ofThisUntil, ofAnyUntil time.Duration
	groupsUntil             time.Duration // see siteMemory
	busyUntil               time.Duration // until then, the daemon's own work can explain its silence
}

// SetAudience takes a change of the audience. The other daemons learn of a new one at once.
func (m *Machine) SetAudience(now time.Duration, a Audience, fx *Effects) {
	was := &m.audience
	if was.OfThis {
		was.ofThisUntil = now + health.CalmTime*m.cfg.TokenTimeout
	}
	if was.OfAny {
		was.ofAnyUntil = now + health.CalmTime*m.cfg.TokenTimeout
	}
	if was.UsesGroups {
		was.groupsUntil = now + siteMemory
	}
	begins := a.UsesGroups && !m.usesGroups(now)
	was.Audience = a
	if begins && !m.sites.distant.empty() {
		m.keepPace(now)
		m.announceSoon(now)
	}
	m.tellWithdrawal(now, fx)
}

// HandleBusy reports that this daemon's own work can delay it. Its silence then proves nothing for a while. Otherwise
// greedy clients could get their daemon excluded.
func (m *Machine) HandleBusy(now time.Duration, fx *Effects) {
	m.audience.busyUntil = now + health.Memory*m.cfg.TokenTimeout
	m.tellWithdrawal(now, fx)
}

// tellWithdrawal tells the other daemons at once if this one no longer calls the roll, or may no longer be accused.
func (m *Machine) tellWithdrawal(now time.Duration, fx *Effects) {
	withdrawn := m.toldCondition &^ m.Condition(now) & (packet.CallsRoll | packet.Accusable)
	if withdrawn != 0 && m.state != StateLeaving && m.state != StateLeft {
		m.sendNow(now, fx)
	}
}

// Condition returns what Joins and probes say about this daemon.
func (m *Machine) Condition(now time.Duration) (c packet.Condition) {
	if m.isStarved(now) {
		c |= packet.Starved
	}
	if m.health.StaysOut() {
		c |= packet.StaysOut
	}
	if m.timedOut {
		c |= packet.TimedOut
	}
	if m.health.IsFailing(m.healthTime(now)) {
		c |= packet.Failing
	}
	if m.health.BlamesLoss() {
		c |= packet.Lossy
	}
	if m.lacksVoters {
		c |= packet.LacksVoters
	}
	if m.isLarge() || !m.AllowsRollCall() {
		return c
	}
	a := &m.audience
	usualTimers := !m.cfg.FixedTimers && m.cfg.TokenTimeout == defaultTokenTimeout
	switch {
	case m.cfg.RollCall == RollCallOn:
	case !usualTimers || a.OfAny || now < a.ofAnyUntil:
		return c
	case a.OfThis || now < a.ofThisUntil || now < a.busyUntil:
		return c | packet.CallsRoll
	}
	return c | packet.CallsRoll | packet.Accusable
}

// AllowsRollCall reports whether the setting and the number of listed daemons allow roll calls.
func (m *Machine) AllowsRollCall() bool {
	return max(len(m.cfg.Listed), len(m.cfg.Peers)) <= MaxRollCall && m.cfg.RollCall != RollCallOff
}

// mayCallRoll reports whether all members take part in roll calls. After recent loss, silence proves nothing.
func (m *Machine) mayCallRoll(now time.Duration) bool {
	if m.Condition(now)&packet.CallsRoll == 0 || now-m.lossAt < health.Memory*m.cfg.TokenTimeout {
		return false
	}
	return !slices.ContainsFunc(m.order, func(s int) bool {
		return s != 0 && m.confSet.has(s) && m.rows[s].condition&packet.CallsRoll == 0
	})
}

// Accusable returns the other members that a roll call may accuse now, as bits in ring order.
func (m *Machine) Accusable(now time.Duration) (members uint16) {
	if !m.mayCallRoll(now) {
		return 0
	}
	i := 0
	for _, s := range m.order {
		if !m.confSet.has(s) {
			continue
		}
		if m.rows[s].condition&packet.Accusable != 0 {
			members |= 1 << i
		}
		i++
	}
	return members
}

// Excludable returns the names of the members that a roll call may exclude now, this daemon included.
func (m *Machine) Excludable(now time.Duration) (names []string) {
	n := m.confSet.len()
	if n < MinRollCall || n > MaxRollCall || !m.mayCallRoll(now) {
		return nil
	}
	for _, s := range m.order {
		c := m.rows[s].condition
		if s == 0 {
			c = m.Condition(now)
		}
		rest := m.confSet
		rest.del(s)
		if m.confSet.has(s) && c&packet.Accusable != 0 && m.isMajority(rest) {
			names = append(names, m.rows[s].id.Name)
		}
	}
	return names
}

// HandleSilent reports that members have not answered the roll call of all others for some time. They count as ended
// processes do, until they speak.
func (m *Machine) HandleSilent(now time.Duration, who []evs.ProcID, silence time.Duration, fx *Effects) {
	_, known := m.setOf(who)
	if !known {
		return
	}
	var last *row
	for _, id := range who {
		r := m.lookup(id.Inc)
		if r.refused {
			continue
		}
		r.refused = true
		r.silentAt = now
		last = r
		fx.Notes = append(fx.Notes, Note{Kind: NoteSilent, Peer: id, Ring: m.ring, Silence: silence})
	}
	if last != nil {
		m.refreshSelf(now)
		m.review(now, last, false, fx)
	}
}

// wasSilent reports whether a roll call has lately excluded r.
func (m *Machine) wasSilent(now time.Duration, r *row) bool {
	return r.silentAt != 0 && now-r.silentAt < health.Memory*m.cfg.TokenTimeout
}

// choosePatience lengthens the timers of a change soon after a verdict. Otherwise the change could exclude a stalled
// member that is not accusable. trigger may be nil.
func (m *Machine) choosePatience(now time.Duration, trigger *row) {
	if m.timedOut || trigger != nil && trigger.condition&packet.TimedOut != 0 {
		return
	}
	verdict := false
	spared := m.Condition(now)&packet.Accusable == 0 // after its own stall, this daemon must not time out alone
	for _, s := range m.order {
		r := m.rows[s]
		verdict = verdict || m.wasSilent(now, r)
		spared = spared || s != 0 && m.confSet.has(s) && r.condition&packet.Accusable == 0
	}
	if verdict && spared {
		m.patient = true
		m.keepPace(now)
	}
}

// awaitsAccuser reports whether a proposal must wait because it omits the member that began this change. If so, it sets
// m.patient. That member may have stalled just after its verdict, so it alone does not hear the accused members, which
// speak again. It is not accusable itself, so the verdict must not exclude it.
func (m *Machine) awaitsAccuser(now time.Duration) bool {
	r := m.lookup(m.causedBy.Inc)
	isOpen := m.cause == ReasonMemberLeft && !m.settled && !m.timedOut
	if !isOpen || r == nil || m.proposal.has(r.slot) {
		return false
	}
	isSpared := r.condition&(packet.CallsRoll|packet.Accusable|packet.TimedOut) == packet.CallsRoll
	accused := m.proposal.minus(r.heard)
	if !isSpared || accused.empty() || !m.hears(now, r) {
		return false
	}
	for _, s := range m.order {
		condition := m.rows[s].condition
		if s == 0 {
			condition = m.Condition(now)
		}
		if accused.has(s) && (condition&packet.Accusable == 0 || !m.rows[s].heard.has(r.slot)) {
			return false
		}
	}
	m.patient = true
	m.keepPace(now)
	return true
}
