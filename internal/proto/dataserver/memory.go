// SPDX-License-Identifier: Apache-2.0

package dataserver

// memory is the memory of the daemon in bytes; zero: unknown. It bounds what the clients of the data can make the
// daemon keep, beside the queues of their sessions.
type memory int64

const (
	usualMemory = 2 << 30
	leastMemory = 128 << 20
)

// share returns the memory divided by parts.
func (m memory) share(parts int64) int64 {
	if m == 0 {
		return usualMemory / parts
	}
	return max(int64(m), leastMemory) / parts
}

// forCopies bounds the records of all copies.
func (m memory) forCopies() int64 { return m.share(8) }

// forExport bounds the replaced entries that an export keeps while the daemon is short of memory.
func (m memory) forExport() int64 { return m.share(32) }

// forChanges bounds the CHANGE frames of one input: see fanout.go.
func (m memory) forChanges() int { return int(min(m.share(32), 64<<20)) }
