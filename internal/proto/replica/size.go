// SPDX-License-Identifier: Apache-2.0

package replica

import "iter"

// Size is the length of a snapshot, and of the entries after it, in bytes.
type Size struct{ Snapshot, Entries int }

// Size returns the size of the log.
func (c *content) Size() Size {
	if c.snapshot == nil {
		return Size{Entries: c.log.bytes}
	}
	return Size{c.snapshot.Length, c.log.bytes}
}

// VoterList returns the voters in force. The caller must not change the list.
func (m *Machine) VoterList() List { return m.voters() }

// SetCapacity sets the number that this replica tells the members of later configurations: see data.Capacity.
func (m *Machine) SetCapacity(bytes int64) { m.capacity = bytes }

// Capacities returns the members whose states have arrived, with their capacities; zero: a member has named none.
func (m *Machine) Capacities() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for i := range m.states {
			if !yield(m.states[i].Name, m.states[i].capacity) {
				return
			}
		}
	}
}
