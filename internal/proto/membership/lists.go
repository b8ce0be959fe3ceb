// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
)

// Deviation: in the papers every daemon belongs to the cluster. Here lists in configuration files decide. An operator
// changes them one daemon after the other, so they differ for a while, and no daemon may be excluded because of that.
// Hence the rule: a daemon takes part as long as one list that counts names it. The lists that count are my own, and
// those of the living daemons that it names. So daemons that only list each other do not take part. One list is enough
// to add a daemon. To remove one, all lists must drop it: the last one removes it, for all daemons in one change.
//
// A daemon without a file accepts every daemon that has its key, as if its list had all names. Without a key, it
// derives its list (unlisted.go).
//
// A daemon that no list names is kept out: my row says that I do not hear it, which the others see, and no gather
// expects it. A member of my configuration is kept out only after removeAfter, or as soon as anything else makes me
// gather. So the last list has reached all members before the first one gathers without that daemon.

// removeAfter is the delay, in probe intervals, from the moment when the last list drops a member until its removal.
const removeAfter = 2

// takeLists takes what j says about its sender's configuration.
func (m *Machine) takeLists(r *peers.Row, j *packet.Join, slots *peers.SlotMap, fx *Effects) {
	r.Listed = slots.Of(j.Listed)
	m.adoptList(r)
	r.Level, r.Placed = j.Level, j.Flags&packet.InPlace != 0
	withdraws, needsUpdate := m.detector.ObserveCondition(r.HeardAt, r, j)
	if withdraws {
		fx.Notes = append(fx.Notes, Note{Kind: NotePeerStaysOut, Peer: r.ID, Reason: m.whyOut(r.HeardAt, r)})
	}
	if needsUpdate {
		m.keepPaceSoon(r.HeardAt)
	}
}

// unlisted reports whether no list that counts has r.
func (m *Machine) unlisted(now time.Duration, r *peers.Row) bool {
	if r.IsListed || m.cfg.ListedOnly {
		return !r.IsListed
	}
	for _, s := range m.table.Order {
		q := m.table.Rows[s]
		listsIt := q != r && q.IsListed && q.Listed.Has(r.Slot)
		if listsIt && q.Usable() && now-q.SpokeAt <= m.table.WindowOf(q) {
			return false
		}
	}
	return true
}

// refreshLists computes which daemons are kept out.
func (m *Machine) refreshLists(now time.Duration) {
	if m.cfg.Listed == nil && !m.cfg.ListedOnly {
		return // none is kept out, and Reconfigure has updated all rows
	}
	hasNewcomer := false
	for _, s := range m.table.Order {
		r := m.table.Rows[s]
		m.maybeList(r)
		if m.barriers.Of(r).isStranger || !m.unlisted(now, r) {
			wasOut := r.KeptOut
			m.welcome(r)
			hasNewcomer = hasNewcomer || (wasOut && !r.KeptOut)
			continue
		}
		if m.barriers.Of(r).unlistedAt == never {
			m.barriers.Of(r).unlistedAt = now
		}
		isMember := m.state == StateOperational && m.table.Members.Has(s)
		r.KeptOut = !isMember || now-m.barriers.Of(r).unlistedAt >= removeAfter*m.timers.QuickProbe
	}
	// The detector ignores a daemon that is kept out. If a newcomer must wait (detect/arrival.go), that wait must begin
	// before my row says that I hear it. Otherwise another member would begin a merge that I then refuse.
	if hasNewcomer {
		m.keepPace(now)
	}
}

// welcome ends the exclusion of r, unless it is a stranger. Earlier failures with it no longer count.
func (m *Machine) welcome(r *peers.Row) {
	if m.barriers.Of(r).isStranger {
		return
	}
	if r.KeptOut {
		m.backoffs.Of(r).forgive()
	}
	m.barriers.Of(r).unlistedAt, r.KeptOut = never, false
}

// unwelcome is a member of my configuration that is kept out, or nil.
func (m *Machine) unwelcome() *peers.Row {
	for _, s := range m.table.Order {
		if r := m.table.Rows[s]; m.table.Members.Has(s) && r.KeptOut {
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
func (m *Machine) noteLists(now time.Duration, r *peers.Row, j *packet.Join, slots []int, fx *Effects) {
	n := m.noted.Of(r)
	unlistedAt := m.barriers.Of(r).unlistedAt
	switch {
	case r.KeptOut:
		if n.told != lotKept && m.isLasting(now, unlistedAt, r) {
			n.told = lotKept
			fx.Notes = append(fx.Notes, Note{Kind: NoteKeptOut, Peer: r.ID, Addr: r.Addr})
		}
	case r.IsListed:
		n.told = lotListed
	case n.told != lotOthers && unlistedAt == never:
		n.told = lotOthers
		fx.Notes = append(fx.Notes, Note{Kind: NoteStillListed, Peer: r.ID})
	}
	switch i := slices.Index(slots, 0); {
	case i < 0:
	case j.Listed.Has(i):
		n.toldMe, n.lacksMeAt = false, never
	default:
		if n.lacksMeAt == never {
			n.lacksMeAt = now
		}
		if !n.toldMe && m.isLasting(now, n.lacksMeAt, r) {
			n.toldMe = true
			fx.Notes = append(fx.Notes, Note{Kind: NoteNotListed, Peer: r.ID})
		}
	}
}
