// SPDX-License-Identifier: Apache-2.0

package order

import (
	"time"

	"evensong/internal/proto/membership"
)

// Reform ends the configuration, so that the daemons agree on a new one. It does nothing during such a change.
func (m *Machine) Reform(now time.Duration, reason membership.Reason, fx *Effects) {
	m.now = now
	if m.membership.State() == membership.StateOperational {
		m.membership.HandleTokenLost(now, reason, &m.mfx)
	}
	m.finish(now, fx)
}

// Search is membership.Machine.Search.
func (m *Machine) Search(now time.Duration, fx *Effects) {
	m.now = now
	m.membership.Search(now, &m.mfx)
	m.finish(now, fx)
}
