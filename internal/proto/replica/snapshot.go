// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"hash/crc32"
	"math"

	"evensong/internal/proto/update"
)

// Snapshots keep the log short. The owner applies committed entries, and replaces them by a snapshot of the result.
// Each replica does so at a time of its own. If a donor has dropped entries that another replica lacks, it sends its
// snapshot first.
//
// A snapshot keeps the old version of all data that has changed since, so it can double the memory of the data. The
// owner may therefore free its bytes. It must then keep the applied state, and give a new snapshot on demand.

// MaxSnapshotBytes bounds the sizes that other replicas report, so that sums of them do not overflow.
const MaxSnapshotBytes = math.MaxInt / 2

// Snapshot takes the place of the entries before a position.
type Snapshot struct {
	At     update.Position // the position
	List   List            // the voters there
	State  [][]byte        // opaque, in pieces; they never change
	Length int             // of State

	Lineage Lineage // of the entries that the snapshot replaces
	isFreed bool
}

// IsFreed reports whether the snapshot has lost its State. It accepts nil.
func (s *Snapshot) IsFreed() bool { return s != nil && s.isFreed }

func newSnapshot(at update.Position, l List, lineage Lineage, state [][]byte) *Snapshot {
	s := &Snapshot{At: at, List: l, Lineage: lineage, State: state}
	for _, b := range state {
		s.Length += len(b)
	}
	return s
}

// append appends up to n bytes of the state, from an offset on.
func (s *Snapshot) append(b []byte, offset, n int) []byte {
	for _, p := range s.State {
		if offset < len(p) {
			k := min(n, len(p)-offset)
			b, n = append(b, p[offset:offset+k]...), n-k
		}
		offset = max(offset-len(p), 0)
		if n == 0 {
			break
		}
	}
	return b
}

// checksum returns the checksum of the first n bytes of the state.
func (s *Snapshot) checksum(n int) (sum uint32) {
	for _, piece := range s.State {
		k := min(n, len(piece))
		sum = crc32.Update(sum, castagnoli, piece[:k])
		n -= k
	}
	return sum
}

// Snapshot returns the snapshot that the log begins with; nil: the log has all entries.
func (m *Machine) Snapshot() *Snapshot { return m.snapshot }

// FreeSnapshot frees the bytes of the snapshot, until the next call of Compact. The owner must have applied the
// snapshot, and may apply only committed entries.
func (m *Machine) FreeSnapshot() {
	s := *m.snapshot // a write may still use the old one
	s.State, s.isFreed = nil, true
	m.snapshot = &s
}

// Bytes is the size of the entries in the log.
func (m *Machine) Bytes() int { return m.log.bytes }

// Uncommitted returns the size of the entries that are not committed. It can include committed ones before them.
func (m *Machine) Uncommitted() (bytes int) {
	for i := len(m.log.blocks) - 1; i >= 0; i-- {
		b := &m.log.blocks[i]
		if b.first+update.Position(len(b.ends)) <= m.committed {
			break
		}
		bytes += len(b.buf)
	}
	return bytes
}

// Compact replaces the entries before a position by a snapshot. They must be committed. data identifies the data of the
// snapshot: new data may have begun meanwhile. At the position of the present snapshot, state has the same bytes, and
// shares memory with the owner. While KeepsSnapshot is true, the replica ignores all snapshots but the checkpoint,
// unless the present one is freed.
func (m *Machine) Compact(epoch update.Epoch, at update.Position, state [][]byte) {
	if epoch != m.epoch || at < m.base() || at == 0 {
		return
	}
	if at == m.base() {
		m.Donor.noteSnapshot(at, m.snapshot)
		m.offer = nil
		m.snapshot = newSnapshot(at, m.snapshot.List, m.snapshot.Lineage, state)
		return
	}
	if at > m.committed {
		panic("replica: a snapshot of what is not committed")
	}
	if !m.Donor.noteSnapshot(at, m.snapshot) {
		return
	}
	m.compact(m.snapshotAt(at, state))
}

// Offer takes a snapshot that only a state transfer needs, because the present snapshot is freed. Unlike Compact, it
// changes neither the log nor the disk, so other members can still catch up from the entries. It reports whether it has
// taken the snapshot.
func (m *Machine) Offer(epoch update.Epoch, at update.Position, state [][]byte) bool {
	d := &m.Donor
	isWanted := m.snapshot.IsFreed() && ((at == d.checkpoint && d.keepsLog) || m.AwaitsSnapshot())
	if !isWanted || epoch != m.epoch || at <= m.base() {
		return false
	}
	m.offer = m.snapshotAt(at, state)
	d.checkpoint = 0
	d.answerAt = d.now
	return true
}

// HasOffer reports whether the replica holds a snapshot from Offer. The offer outlasts an interrupted state transfer,
// so that the transfer can resume.
func (m *Machine) HasOffer() bool { return m.offer != nil }

// snapshotAt returns the snapshot with the state at a position of the log.
func (m *Machine) snapshotAt(at update.Position, state [][]byte) *Snapshot {
	k := 0
	for k+1 < len(m.lists) && m.lists[k+1].Since <= at {
		k++
	}
	lineage := m.lineage.Before(at)
	lineage.Family = m.ownReport().ClusterID()
	return newSnapshot(at, m.lists[k], lineage, state)
}
