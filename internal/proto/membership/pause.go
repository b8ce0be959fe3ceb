// SPDX-License-Identifier: Apache-2.0

package membership

import "time"

// Pause returns the longest time for which the ring is expected to stand still when a member hangs. The others miss the
// token, wait for that member to gather, and form the next ring. It follows the timers of the slowest daemon.
func (m *Machine) Pause() time.Duration {
	gather := m.stretchWait(m.sizedTimeout() + m.scaled(m.cfg.ConsensusTimeout))
	if !m.isCrowd() {
		return gather + m.stretchWait(m.cfg.CommitTimeout)
	}
	pause := gather + m.commitTimeout(m.crowd)
	if !m.cfg.FixedTimers && m.pace.Slowest == m.cfg.TokenTimeout {
		pause *= 2 // an attempt may fail, and the daemons then slow down
	}
	return pause
}
