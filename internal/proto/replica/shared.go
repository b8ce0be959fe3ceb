// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"iter"

	"evensong/internal/proto/update"
)

// One message can carry several operations of a client: see update.Join. Each becomes an entry of its own. So the log,
// its copies and the disks have nothing that an older release cannot read.

// Shares reports whether all members of the configuration know shared updates. If not, the owner splits them.
func (m *Machine) Shares() bool { return m.checks }

// takeShared takes the entries of a shared update that the order delivers.
func (m *Machine) takeShared(update []byte, fx *Effects) {
	p := message{kind: kindUpdate}
	for p.entry = range m.sharedEntries(update) {
		m.takeEntry(&p)
	}
	m.maybeTellHold(fx)
}

// receiveShared appends the entries of a shared update before its delivery.
func (m *Machine) receiveShared(update []byte) {
	for entry := range m.sharedEntries(update) {
		m.append(entry)
		m.early++
	}
}

// sharedEntries yields the entries that a shared update makes. Each is valid until the next. A malformed update makes
// none.
func (m *Machine) sharedEntries(encoded []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if !m.Shares() {
			// The message has waited for the token since an earlier configuration. Older members drop it, so all must.
			// Its client retransmits the operations.
			return
		}
		if i, err := update.Inspect(encoded); err == nil && i.Shared > 0 {
			m.splitBuffer[0] = byte(kindUpdate)
			update.Split(m.splitBuffer[:1], encoded)(yield)
		}
	}
}
