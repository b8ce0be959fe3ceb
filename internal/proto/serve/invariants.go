// SPDX-License-Identifier: Apache-2.0

package serve

import (
	"errors"
	"fmt"
	"slices"
)

// CheckInvariants states what holds between inputs.
func (m *Machine) CheckInvariants() error {
	copies, late, scheduled := 0, 0, 0
	for id, s := range m.sessions {
		if _, listed := slices.BinarySearch(m.all.ids, id); !listed || s.gone || len(s.out) > 0 {
			return fmt.Errorf("session %d is not listed, has ended, or has frames that were not sent", id)
		}
		for _, c := range s.copies {
			if c.late == m.isWatched(c) {
				return fmt.Errorf("copy %d of session %d must either wait for the state or get changes", c.id, id)
			}
			copies++
			if c.late {
				late++
			}
			if c.scheduled {
				scheduled++
			}
		}
	}
	switch {
	case len(m.all.ids) != len(m.sessions):
		return fmt.Errorf("%d sessions are listed, %d open", len(m.all.ids), len(m.sessions))
	case copies != m.copies || late != len(m.late) || scheduled != len(m.scheduled):
		return fmt.Errorf("the sessions have %d copies, %d late and %d scheduled; counted are %d, %d and %d",
			copies, late, scheduled, m.copies, len(m.late), len(m.scheduled))
	case len(m.asked) > 0 && m.question == 0:
		return errors.New("reads wait for no question")
	case m.status.Commits && !m.isNamed():
		return errors.New("clients may send updates before the state has its identity")
	case m.state == nil:
		return m.leases.checkInvariants()
	}
	return errors.Join(m.leases.checkInvariants(), m.state.CheckInvariants())
}

// isWatched reports whether a copy gets the changes of its object.
func (m *Machine) isWatched(c *copying) bool {
	w := m.watches[c.object]
	if w == nil {
		return false
	}
	i, found := slices.BinarySearch(w.ids, c.id)
	return found && slices.Contains(w.sessions[i].ids, c.session.id[0])
}
