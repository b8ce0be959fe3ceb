// SPDX-License-Identifier: Apache-2.0

package node

import (
	"time"

	"evensong/internal/proto/shares"
)

// The shares of native clients do not all fit beside a full store and etcd's clients. So they shrink while the daemon
// uses much of its memory. First the senders wait earlier. Then the sessions with the longest queues end earlier.

const (
	// Above the level Pressure, senders get one part in senderParts of their shares.
	senderParts = 8
	// The queues keep one part in queueParts of their share.
	queueParts = 4
	// leastShare has room for a few frames.
	leastShare = 1 << 20
)

// shortage is the effect of the last measurement on the shares.
type shortage struct {
	isTight  bool
	queueCut int64 // bytes that the queues lack of their share
}

// NeedsMemoryUse reports whether the bytes in use can shrink a share. The owner may skip HandleMemoryUse if this is
// false for both the present and the previous measurement.
func NeedsMemoryUse(memory, used int64) bool {
	return used > min(shares.Pressure.Of(memory), shares.Crowded.Of(memory)-shares.Queues.Of(memory))
}

// HandleMemoryUse takes the bytes that the process has in use, directly after a garbage collection.
func (m *Machine) HandleMemoryUse(now time.Duration, used int64, fx *Effects) {
	m.begin()
	m.shortage = shortage{}
	if NeedsMemoryUse(m.cfg.Memory, used) {
		room := shares.Crowded.Of(m.cfg.Memory) - used + int64(m.pool.Charged())
		m.shortage = shortage{used > shares.Pressure.Of(m.cfg.Memory), max(int64(m.cfg.QueueMemory)-room, 0)}
	}
	m.relieve(now, fx)
	if m.shortage.isTight {
		m.pool.Trim()
	}
	m.planRound(now)
	m.finish(now, fx)
}

// queueMemory returns the present share of all queues. It keeps room for the longest message.
func (m *Machine) queueMemory() int {
	all := m.cfg.QueueMemory
	least := min(max(all/queueParts, m.cfg.Session.MessageLimit+leastShare), all)
	return int(max(int64(all)-m.shortage.queueCut, int64(least)))
}

// senderMemory returns the present size of a share for which senders wait.
func (m *Machine) senderMemory(share int) int {
	if !m.shortage.isTight {
		return share
	}
	return min(max(share/senderParts, leastShare, m.cfg.InputBytes), share)
}
