// SPDX-License-Identifier: Apache-2.0

package node

import (
	"time"

	"evensong/internal/proto/replica"
	"evensong/internal/proto/serve"
)

// DataStatus says whether updates of the replicated data commit, and if not, why and what to do.
func (m *Machine) DataStatus() serve.Status { return m.dataStatus() }

// DataUsage returns the durable state and disk use of the replicated data.
func (m *Machine) DataUsage() serve.Usage { return m.data.usage }

// DataDiffers reports whether the data of this daemon have turned out to be wrong. The replica has forgotten them, and
// the disk must do so, too.
func (m *Machine) DataDiffers() bool { return m.data.fault == serve.FaultDiffers }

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
	m.replica.HandleWritten(mark.Version, mark.Length, &m.rfx)
	m.sendReplica()
	m.finish(now, fx)
}
