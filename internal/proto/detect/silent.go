// SPDX-License-Identifier: Apache-2.0

package detect

import (
	"math"
	"slices"
	"time"

	"evensong/internal/proto/health"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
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
	MaxRollCall = peers.LargeAt
)

// shortDelayParts divides the token timeout into the longest delay with which a daemon says packet.Busy: 31 ms by
// default. A roll call then tolerates a silence of 55 ms.
const shortDelayParts = 8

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
	busyUntil               time.Duration // until then, the daemon's own work can explain its silence
	delayedUntil            time.Duration // until then, that work can explain a long silence
}

// ObserveAudience takes a change of the audience. It reports whether the caller must call Update, and announce the
// timers.
func (d *Detector) ObserveAudience(now time.Duration, a Audience) bool {
	was := &d.audience
	if was.OfThis {
		was.ofThisUntil = now + health.CalmTime*d.cfg.TokenTimeout
	}
	if was.OfAny {
		was.ofAnyUntil = now + health.CalmTime*d.cfg.TokenTimeout
	}
	if was.UsesGroups {
		d.table.GroupsUntil = now + siteMemory
	}
	begins := a.UsesGroups && !d.table.UsesGroups(now)
	was.Audience = a
	if a.UsesGroups {
		d.table.GroupsUntil = math.MaxInt64
	}
	return begins && !d.sites.distant.Empty()
}

// ObserveBusy records that this daemon's own work can delay it, so that roll calls are patient for a while.
func (d *Detector) ObserveBusy(now time.Duration) {
	d.audience.busyUntil = now + health.Memory*d.cfg.TokenTimeout
}

// ObserveDelay records how long a timer or a datagram has waited for this daemon. It reports whether that is long.
func (d *Detector) ObserveDelay(now, delay time.Duration) bool {
	isLong := delay > d.cfg.TokenTimeout/shortDelayParts
	if isLong {
		d.audience.delayedUntil = now + health.Memory*d.cfg.TokenTimeout
	}
	return isLong
}

// HasLeftRollCall reports whether this daemon has ceased to call the roll, or to be accusable, since its last packet.
func (d *Detector) HasLeftRollCall(now time.Duration) bool {
	c := d.Condition(now)
	if c&packet.Accusable != 0 {
		c |= packet.Busy
	}
	return d.toldCondition&^c&(packet.CallsRoll|packet.Accusable|packet.Busy) != 0
}

// Condition returns what Joins and probes say about this daemon.
func (d *Detector) Condition(now time.Duration) (c packet.Condition) {
	if d.IsStarved(now) {
		c |= packet.Starved
	}
	if d.health.StaysOut() {
		c |= packet.StaysOut
	}
	if d.timedOut {
		c |= packet.TimedOut
	}
	if d.health.IsFailing(d.healthTime(now)) {
		c |= packet.Failing
	}
	if d.health.BlamesLoss() {
		c |= packet.Lossy
	}
	if d.lacksVoters {
		c |= packet.LacksVoters
	}
	if d.table.IsLarge() || !d.AllowsRollCall() {
		return c
	}
	a := &d.audience
	usualTimers := !d.cfg.FixedTimers && d.cfg.TokenTimeout == DefaultTokenTimeout
	switch {
	case d.cfg.RollCall == RollCallOn:
	case !usualTimers || a.OfAny || now < a.ofAnyUntil:
		return c
	case a.OfThis || now < a.ofThisUntil:
		return c | packet.CallsRoll
	case now < a.busyUntil && (now < a.delayedUntil || d.hasOlderMember()):
		return c | packet.CallsRoll
	case now < a.busyUntil:
		return c | packet.CallsRoll | packet.Busy
	}
	return c | packet.CallsRoll | packet.Accusable
}

// hasOlderMember reports whether a member would misread packet.Busy.
func (d *Detector) hasOlderMember() bool {
	return slices.ContainsFunc(d.table.Order, func(s int) bool {
		return s != 0 && d.table.Members.Has(s) && d.table.Rows[s].Level < packet.BusyLevel
	})
}

// AllowsRollCall reports whether the setting and the number of listed daemons allow roll calls.
func (d *Detector) AllowsRollCall() bool {
	return d.cfg.Daemons <= MaxRollCall && d.cfg.RollCall != RollCallOff
}

// mayCallRoll reports whether all members take part in roll calls. On a poor link, silence proves nothing.
func (d *Detector) mayCallRoll(now time.Duration) bool {
	return d.Condition(now)&packet.CallsRoll != 0 && !slices.ContainsFunc(d.table.Order, func(s int) bool {
		r := d.table.Rows[s]
		return s != 0 && d.table.Members.Has(s) && (r.Condition&packet.CallsRoll == 0 || d.HasPoorLink(r))
	})
}

// Accusable returns the other members that a roll call may accuse now, and those of them that are busy. Both are bits
// in ring order.
func (d *Detector) Accusable(now time.Duration) (members, busy uint16) {
	if !d.mayCallRoll(now) {
		return 0, 0
	}
	i := 0
	for _, s := range d.table.Order {
		if !d.table.Members.Has(s) {
			continue
		}
		if d.table.Rows[s].Condition&packet.Accusable != 0 {
			members |= 1 << i
		}
		if d.table.Rows[s].Condition&packet.Busy != 0 {
			busy |= 1 << i
		}
		i++
	}
	return members | busy, busy
}

// Excludable returns the names of the members that a roll call may exclude now, this daemon included.
func (d *Detector) Excludable(now time.Duration) (names []string) {
	n := d.table.Members.Len()
	if n < MinRollCall || n > MaxRollCall || !d.mayCallRoll(now) {
		return nil
	}
	for _, s := range d.table.Order {
		c := d.table.Rows[s].Condition
		if s == 0 {
			c = d.Condition(now)
		}
		rest := d.table.Members
		rest.Delete(s)
		if d.table.Members.Has(s) && c&(packet.Accusable|packet.Busy) != 0 && d.table.IsMajority(rest) {
			names = append(names, d.table.Rows[s].ID.Name)
		}
	}
	return names
}

// ObserveSilence takes the verdict of a roll call against r, and reports whether it is new.
func (d *Detector) ObserveSilence(now time.Duration, r *peers.Row) bool {
	if r.Refused {
		return false
	}
	r.Refused = true
	d.silences.Of(r).silentAt = now
	return true
}

// wasSilent reports whether a roll call has lately excluded r.
func (d *Detector) wasSilent(now time.Duration, r *peers.Row) bool {
	return d.silences.Of(r).silentAt != 0 && now-d.silences.Of(r).silentAt < health.Memory*d.cfg.TokenTimeout
}

// ChoosePatience lengthens the timers of a change soon after a verdict. Otherwise the change could exclude a stalled
// member that is not accusable. trigger may be nil. It reports whether the caller must call Update.
func (d *Detector) ChoosePatience(now time.Duration, trigger *peers.Row) bool {
	if d.timedOut || (trigger != nil && trigger.Condition&packet.TimedOut != 0) {
		return false
	}
	verdict := false
	spared := d.Condition(now)&packet.Accusable == 0 // after its own stall, this daemon must not time out alone
	for _, s := range d.table.Order {
		r := d.table.Rows[s]
		verdict = verdict || d.wasSilent(now, r)
		spared = spared || (s != 0 && d.table.Members.Has(s) && r.Condition&packet.Accusable == 0)
	}
	if verdict && spared {
		d.patient = true
		return true
	}
	return false
}

// MaybeSpareAccuser reports whether a proposal must wait for r, which began this change. If so, the change becomes
// patient, and the caller must call Update. r may have stalled just after its verdict, so it alone does not hear the
// accused members, which speak again. It is not accusable itself, so the verdict must not exclude it.
func (d *Detector) MaybeSpareAccuser(now time.Duration, r *peers.Row, proposal peers.Set) bool {
	isSpared := r.Condition&(packet.CallsRoll|packet.Accusable|packet.TimedOut) == packet.CallsRoll
	accused := proposal.Minus(r.Heard)
	if !isSpared || accused.Empty() || d.timedOut {
		return false
	}
	for _, s := range d.table.Order {
		if accused.Has(s) && (!d.wasAccusable(now, d.table.Rows[s]) || !d.table.Rows[s].Heard.Has(r.Slot)) {
			return false
		}
	}
	d.patient = true
	return true
}

// wasAccusable reports whether a recent verdict can have named r. A busy daemon ceases to say packet.Busy after the
// long delay that has caused the verdict.
func (d *Detector) wasAccusable(now time.Duration, r *peers.Row) bool {
	if r.Slot == 0 {
		return d.Condition(now)&packet.Accusable != 0 || now < d.audience.busyUntil
	}
	return r.Condition&(packet.Accusable|packet.Busy) != 0 || now < d.silences.Of(r).busyUntil
}
