// SPDX-License-Identifier: Apache-2.0

package node

import (
	"time"

	"evensong/internal/proto/persist"
	"evensong/internal/proto/replica"
)

// With these inputs, a test takes the place of package persist in a daemon without Config.Disk.

func (m *Machine) HandleDataWritten(now time.Duration, mark replica.Mark, fx *Effects) {
	m.report(now, persist.Report{Written: true, Mark: mark}, fx)
}

func (m *Machine) HandleDiskError(now time.Duration, e replica.DiskError, fx *Effects) {
	m.report(now, persist.Report{Error: e}, fx)
}

func (m *Machine) HandleDataRoom(now time.Duration, short bool, fx *Effects) {
	m.report(now, persist.Report{Room: true, Short: short}, fx)
}

func (m *Machine) report(now time.Duration, r persist.Report, fx *Effects) {
	m.begin()
	m.handleDiskReport(now, &r)
	m.finish(now, fx)
}
