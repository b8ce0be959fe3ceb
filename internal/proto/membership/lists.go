// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// Deviation: in the papers every daemon belongs to the cluster. Here lists in configuration files decide. An operator
// changes them one daemon after the other, so they differ for a while, and no daemon may be excluded because of that.
// Hence the rule: a daemon takes part as long as one list that counts names it. The lists that count are my own, and
// those of the living daemons that it names. So daemons that only list each other do not take part. One list is enough
// to add a daemon. To remove one, all lists must drop it: the last one removes it, for all daemons in one change.
//
// A daemon without a list, whose peers were given by address, accepts every daemon, as if its list had all names.
//
// A daemon that no list names is kept out: my row says that I do not hear it, which the others see, and no gather
// expects it. A member of my configuration is kept out only after removeAfter, or as soon as anything else makes me
// gather. So the last list has reached all members before the first one gathers without that daemon.

// removeAfter is the delay, in probe intervals, from the moment when the last list drops a member until its removal.
const removeAfter = 2

// lists reports whether my configuration has a daemon of this name.
func (m *Machine) lists(name string) bool {
	return m.cfg.Listed == nil || slices.Contains(m.cfg.Listed, name)
}

// takeLists takes what j says about its sender's configuration.
func (m *Machine) takeLists(r *row, j *packet.Join, slots *slotMap, fx *Effects) {
	r.listed = slots.of(j.Listed)
	r.features, r.placed = j.Features&^evs.Said, j.Features.Has(evs.InPlace)
	timeout, probe := time.Duration(m.timeoutIn(j))*time.Millisecond, time.Duration(j.ProbeInterval)*time.Millisecond
	starving := (r.condition^j.Condition)&packet.Starved != 0
	m.takeCondition(r, j.Condition, fx)
	asksWide := m.asksWide(j) || (r.asksWide && !j.Level1)
	if timeout != r.timeout || probe != r.probe || starving || asksWide != r.asksWide {
		r.asksWide = asksWide
		r.timeout, r.probe = timeout, probe
		m.keepPace(r.heardAt)
	}
}

// unlisted reports whether no list that counts has r.
func (m *Machine) unlisted(now time.Duration, r *row) bool {
	if r.mine {
		return false
	}
	for _, s := range m.order {
		if q := m.rows[s]; q != r && q.mine && q.listed.has(r.slot) && q.usable() && now-q.spokeAt <= m.windowOf(q) {
			return false
		}
	}
	return true
}

// refreshLists computes which daemons are kept out.
func (m *Machine) refreshLists(now time.Duration) {
	if m.cfg.Listed == nil {
		return // none is kept out, and Reconfigure has updated all rows
	}
	for _, s := range m.order {
		r := m.rows[s]
		if r.isStranger || !m.unlisted(now, r) {
			r.welcome()
			continue
		}
		if r.unlistedAt == never {
			r.unlistedAt = now
		}
		r.kept = m.state != StateOperational || !m.confSet.has(s) || now-r.unlistedAt >= removeAfter*m.timers.quickProbe
	}
}

// welcome ends the exclusion of r, unless it is a stranger. Earlier failures with it no longer count.
func (r *row) welcome() {
	if r.isStranger {
		return
	}
	if r.kept {
		r.forgive()
	}
	r.unlistedAt, r.kept = never, false
}

// unwelcome is a member of my configuration that is kept out, or nil.
func (m *Machine) unwelcome() *row {
	for _, s := range m.order {
		if r := m.rows[s]; m.confSet.has(s) && r.kept {
			return r
		}
	}
	return nil
}

// lot is the effect of the lists on a daemon.
type lot uint8

const (
	lotListed lot = iota // I list it
	lotOthers            // other daemons list it
	lotKept              // no daemon lists it
)

// noteLists notes a change in what the lists mean for r, which has just sent j. It notes once that r does not list this
// daemon, until r does.
func (m *Machine) noteLists(r *row, j *packet.Join, slots []int, fx *Effects) {
	now := lotListed
	switch {
	case r.kept:
		now = lotKept
	case !r.mine:
		now = lotOthers
	}
	if now != r.told && (now != lotOthers || r.unlistedAt == never) {
		r.told = now
		switch now {
		case lotOthers:
			fx.Notes = append(fx.Notes, Note{Kind: NoteStillListed, Peer: r.id})
		case lotKept:
			fx.Notes = append(fx.Notes, Note{Kind: NoteKeptOut, Peer: r.id})
		case lotListed:
		}
	}
	if i := slices.Index(slots, 0); i >= 0 {
		if !j.Listed.Has(i) && !r.toldMe {
			fx.Notes = append(fx.Notes, Note{Kind: NoteNotListed, Peer: r.id})
		}
		r.toldMe = !j.Listed.Has(i)
	}
}
