// SPDX-License-Identifier: Apache-2.0

package data

// partEntries is the number of entries in one part of long work.
const partEntries = 1024

// A meter reports each finished part of the work on entries. So the owner can tell a long step from a hung one.
type meter struct {
	report  func() // may be nil
	entries uint
}

// count counts an entry that has been read, added or removed.
func (m *meter) count() {
	m.entries++
	if m.entries%partEntries == 0 && m.report != nil {
		m.report()
	}
}

// SetProgress makes the state call a function after each part of its work, also within one update.
func (s *State) SetProgress(report func()) { s.meter.report = report }
