// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"

	"evensong/internal/proto/serve"
)

// shorten asks for a snapshot when the log is half as long as the last one, and longer than the least length. A shorter
// log would save memory, but disks would have to write snapshots more often.
func (m *Machine) shorten() {
	least := cmp.Or(m.cfg.DataLog, logBytes)
	if old := m.replica.Snapshot(); old != nil {
		least = max(least, old.Length/2)
	}
	if !m.data.asked && m.replica.Bytes() > least {
		m.data.asked = true
		m.data.queue = append(m.data.queue, serve.Input{Kind: serve.InputSnapshot})
	}
}
