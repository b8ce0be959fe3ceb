// SPDX-License-Identifier: Apache-2.0

package node

import (
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/replica"
)

// DataDiffers reports whether the data of this daemon have turned out to be wrong. The replica has forgotten them, and
// the disk must do so, too.
func (m *Machine) DataDiffers() bool { return m.data.fault == dataserver.FaultDiffers }

// HandleDiskError handles an error in writing the replica's durable state to disk.
func (m *Machine) HandleDiskError(now time.Duration, t replica.DiskError, fx *Effects) {
	m.begin()
	m.replica.HandleDiskError(t, &m.rfx)
	m.sendReplica()
	m.finish(now, fx)
}

// HandleDataWritten notes that the replica's durable state is on disk up to a mark.
func (m *Machine) HandleDataWritten(now time.Duration, mark replica.Mark, fx *Effects) {
	m.begin()
	m.replica.HandleWritten(now, mark.Version, mark.Length, &m.rfx)
	m.data.changed = true
	m.sendReplica()
	m.finish(now, fx)
}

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
	if !m.data.snapshotPending && m.data.fault == dataserver.NoFault {
		m.askSnapshot()
		m.data.changed = true
	}
	m.finish(now, fx)
}
