// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"time"

	"evensong/internal/proto/binfmt"
)

// A State describes the state of a program: where it comes from, and which changes it has had.
type State struct {
	// Born is the time at which the origin began, on the clock of the machine. It can be negative.
	Born time.Duration

	origin  digest // identifies the initial state
	history history
	views   digest // of the views that the program has applied; 0.6.0 does not know it
	lineage lineage
	// mark is zero unless the last update had the primary mark. Then it is one more than the ring number of that view.
	mark uint64

	// untraced means that a donor of 0.6.0 has sent the snapshot in this view, so the lineage lacks its updates.
	untraced bool
	// stored means that the description comes from the program's disk, and may not match the state exactly.
	stored bool
}

// A change is an update or a view, on its way to a state.
type change struct {
	action Action // Apply or ApplyView
	digest digest
	run    digest
	mark   uint64
	bytes  int64
	ref    any
}

// Imported describes a state whose past is unknown. It is a new origin, and its content counts as one update.
func Imported() State { return State{history: history{applied: 1}, stored: true} }

func (s *State) apply(c *change) {
	if c.action == ApplyView {
		s.views = s.views.with(uint64(c.digest))
		return
	}
	s.lineage.add(c.run, s.history.applied)
	s.history, s.mark = s.history.with(c.digest), c.mark
}

// beginView completes the description before the members compare it. unique differs for each member and view.
func (s *State) beginView(unique digest) {
	if s.untraced {
		s.lineage = lineage{horizon: s.history.applied}
	}
	if s.stored { // it must equal no other state, so that an inexact description cannot hide a difference
		s.history.digest = unique
	}
	if s.origin == 0 {
		s.origin = unique
	}
	s.untraced, s.stored = false, false
}

func (s State) clone() State {
	s.lineage = s.lineage.clone()
	return s
}

// Append encodes the description, except for Born.
func (s State) Append(b []byte) []byte {
	if s.untraced {
		s.lineage = lineage{horizon: s.history.applied}
	}
	b = appendNumbers(b, uint64(s.origin), s.history.applied, uint64(s.history.digest), uint64(s.views), s.mark)
	return s.lineage.append(b)
}

// ParseStored decodes a description that the program has stored beside its state.
func ParseStored(data []byte) (State, bool) {
	r := binfmt.Reader{Rest: data}
	s, ok := parseState(&r)
	s.stored = true
	return s, ok && r.Done()
}

func parseState(r *binfmt.Reader) (s State, ok bool) {
	s.origin = digest(r.Uvarint())
	s.history = history{applied: r.Uvarint(), digest: digest(r.Uvarint())}
	s.views, s.mark = digest(r.Uvarint()), r.Uvarint()
	s.lineage, ok = parseLineage(r)
	return s, ok
}
