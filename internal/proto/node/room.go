// SPDX-License-Identifier: Apache-2.0

package node

import (
	"time"

	"evensong/internal/proto/serve"
)

// HandleDataRoom reports whether the disk is short of room for further data.
func (m *Machine) HandleDataRoom(now time.Duration, short bool, fx *Effects) {
	m.begin()
	m.replica.HandleRoom(short, &m.rfx)
	m.sendReplica()
	m.finish(now, fx)
}

// ShortenData lets a snapshot take the place of the log soon, because the disk needs the space.
func (m *Machine) ShortenData(now time.Duration, fx *Effects) {
	m.begin()
	if !m.data.asked && m.data.fault == serve.NoFault {
		m.askSnapshot()
		m.data.changed = true
	}
	m.finish(now, fx)
}
