// SPDX-License-Identifier: Apache-2.0

package replica

// Size is the length of a snapshot, and of the entries after it, in bytes.
type Size struct{ Snapshot, Entries int }

// Size returns the size of the log.
func (m *Machine) Size() Size { return sizeOf(m.snapshot, &m.log) }

// Size returns the size of the stored log.
func (durable *DurableState) Size() Size { return sizeOf(durable.snapshot, &durable.log) }

func sizeOf(s *Snapshot, l *log) Size {
	if s == nil {
		return Size{Entries: l.bytes}
	}
	return Size{s.Length, l.bytes}
}

// VoterList returns the voters in force. The caller must not change the list.
func (m *Machine) VoterList() List { return m.voters() }
