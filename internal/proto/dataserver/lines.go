// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"cmp"
	"slices"
	"strconv"

	"evensong/internal/proto/data"
)

// A program that waits for a lock copies only the range with its own entries. One further entry, the blocker, stands
// for all others. It has the empty key, and exists while the oldest entry of the lock is outside the range. So a
// handover reaches two programs, however many wait. See "Waiters" in docs/protocol/leases.md.

// A line finds the oldest entry of a lock or an election whose copies have blockers.
type line struct {
	object    object
	audiences int   // counts the audiences with blockers
	holder    place // the oldest entry, on which the blockers of all copies are based
	isCurrent bool  // false: the line has missed changes, and all its copies are about to begin

	// The entries at the last scan, the oldest first. Some may have ended, and all entries that are missing are newer.
	// The next scan is due when all have ended, so each entry is scanned once.
	places []place
}

// A place identifies an entry of a lock. The zero value means that there is none.
type place struct {
	version uint64
	key     string
}

func (p place) compare(q place) int {
	return cmp.Or(cmp.Compare(p.version, q.version), cmp.Compare(p.key, q.key))
}

// blocks reports whether the copy of a range has a blocker while p is the oldest entry.
func (p place) blocks(keys keyRange) bool {
	return p.version != 0 && (p.key < keys.from || !endsAfter(keys.end, []byte(p.key)))
}

// blockerValue returns the value of a blocker that stands for p.
func (p place) blockerValue() []byte { return strconv.AppendUint(nil, p.version, 10) }

// note discards the last scan if a change adds an entry with an old version, such as the stand-in for a broken entry.
func (l *line) note(c *data.Change) {
	if c.Value != nil && len(l.places) > 0 && c.Version <= l.places[len(l.places)-1].version {
		l.places = nil
	}
}

// oldest returns the entry that holds the lock in a state.
func (l *line) oldest(state *data.State) place {
	for ; len(l.places) > 0; l.places = l.places[1:] {
		_, version := state.Value(l.object.space, l.object.name, l.places[0].key)
		if version == l.places[0].version {
			return l.places[0]
		}
	}
	state.Scan(l.object.space, l.object.name, "", func(key, _ []byte, version uint64) bool {
		l.places = append(l.places, place{version, string(key)})
		return true
	})
	if len(l.places) == 0 {
		return place{}
	}
	slices.SortFunc(l.places, place.compare)
	return l.places[0]
}

// enterLine counts a new audience with a blocker.
func (w *watch) enterLine(o object) {
	if w.line == nil {
		w.line = &line{object: o}
	}
	w.line.audiences++
}

// leaveLine undoes enterLine.
func (w *watch) leaveLine() {
	w.line.audiences--
	if w.line.audiences == 0 {
		w.line = nil
	}
}

// refresh prepares a line for a copy that begins.
func (l *line) refresh(state *data.State) {
	if !l.isCurrent {
		l.places = nil
		l.holder = l.oldest(state)
		l.isCurrent = true
	}
}

// outdateLines notes that the objects of a range have changed in unknown ways. A nil range stands for all objects.
func (m *Machine) outdateLines(r *data.Range) {
	for o, w := range m.watches { // in any order: there are no effects
		if w.line != nil && (r == nil || o.isIn(r)) {
			w.line.isCurrent = false
		}
	}
}

// moveBlockers adds the changes of blockers to the targets of an update. New blockers come first and deletions last,
// so that no part of the update shows a lock to a program that does not hold it.
func (m *Machine) moveBlockers(list []data.Change) {
	var changed []*watch
	for i := range list {
		w := m.watchOf(&list[i])
		if w != nil && w.line != nil && w.line.isCurrent {
			w.line.note(&list[i])
			changed = append(changed, w)
		}
	}
	var blocked []target
	for _, w := range changed {
		before := w.line.holder
		after := w.line.oldest(m.state)
		if after == before {
			continue
		}
		w.line.holder = after
		put := &data.Change{Version: m.state.At(), Value: after.blockerValue()}
		deletion := &data.Change{Version: m.state.At()}
		for _, a := range m.blockedBy(w, after, before) {
			blocked = append(blocked, target{change: put, audience: a})
		}
		for _, a := range m.blockedBy(w, before, after) {
			m.targets = append(m.targets, target{change: deletion, audience: a})
		}
	}
	m.targets = slices.Insert(m.targets, 0, blocked...)
}

// blockedBy returns the audiences that have a blocker while p holds the lock, but none while other does. The result
// uses the memory of m.audiences.
func (m *Machine) blockedBy(w *watch, p, other place) []*audience {
	if other.version == 0 {
		m.audiences = w.audiences.root.all(m.audiences[:0])
	} else {
		m.audiences = w.audiences.containing(m.audiences[:0], []byte(other.key))
	}
	return slices.DeleteFunc(m.audiences, func(a *audience) bool { return !a.blocker || !p.blocks(a.keys) })
}
