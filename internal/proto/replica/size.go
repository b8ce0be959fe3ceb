// SPDX-License-Identifier: Apache-2.0

package replica

import "math"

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

// Offered returns the length of the whole snapshot if a message has a part of one for this replica; else zero.
func (m *Machine) Offered(b []byte) int {
	if len(b) < 2 || kind(b[1]) != kindSnapshot {
		return 0
	}
	p, err := parse(b)
	if err != nil || p.to != m.cfg.Me || p.ring != m.ring {
		return 0
	}
	return int(min(p.size, math.MaxInt/8))
}

// Copied returns the size of the entries that wait for the end of a copy.
func (m *Machine) Copied() int { return m.copied.bytes + m.waiting.bytes }

// VoterList returns the voters in force. The caller must not change the list.
func (m *Machine) VoterList() List { return m.voters() }
