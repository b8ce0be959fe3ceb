// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"slices"

	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
)

// Snapshots keep the log short. The owner applies committed entries, and replaces them by a snapshot of the result.
// Each replica does so at a time of its own. If a donor has dropped entries that another replica lacks, it sends its
// snapshot first.

// Snapshot takes the place of the entries before a position.
type Snapshot struct {
	At     data.Position // the position
	List   List          // the voters there
	State  [][]byte      // opaque, in pieces; they never change
	Length int           // of State

	Lineage Lineage // of the entries that the snapshot replaces
}

func newSnapshot(at data.Position, l List, lineage Lineage, state [][]byte) *Snapshot {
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

// Snapshot returns the snapshot that the log begins with; nil: the log has all entries.
func (m *Machine) Snapshot() *Snapshot { return m.snapshot }

// Bytes is the size of the entries in the log.
func (m *Machine) Bytes() int { return m.log.bytes }

// Uncommitted returns the size of the entries that are not committed. It can include committed ones before them.
func (m *Machine) Uncommitted() (bytes int) {
	for i := len(m.log.blocks) - 1; i >= 0; i-- {
		b := &m.log.blocks[i]
		if b.first+data.Position(len(b.ends)) <= m.committed {
			break
		}
		bytes += len(b.buf)
	}
	return bytes
}

// Compact replaces the entries before a position by a snapshot. They must be committed. data identifies the data of the
// snapshot: new data may have begun meanwhile. At the position of the present snapshot, state has the same bytes, and
// shares memory with the owner.
func (m *Machine) Compact(epoch data.Epoch, at data.Position, state [][]byte) {
	if epoch != m.epoch || at < m.base() || at == 0 {
		return
	}
	if at == m.base() {
		m.snapshot = newSnapshot(at, m.snapshot.List, m.snapshot.Lineage, state)
		return
	}
	if at > m.committed {
		panic("replica: a snapshot of what is not committed")
	}
	k := 0
	for k+1 < len(m.lists) && m.lists[k+1].Since <= at {
		k++
	}
	lineage := m.lineage.before(at)
	lineage.family = m.logSummary().family()
	m.compact(newSnapshot(at, m.lists[k], lineage, state))
}

// giveSnapshot sends the next part of the snapshot to a replica that lacks entries before it.
func (m *Machine) giveSnapshot(to string, p *message, fx *Effects) {
	s, offset := m.snapshot, 0
	if p.snapshot == s.At {
		offset = int(min(p.offset, uint64(s.Length)))
	}
	b := appendTransfer(nil, kindSnapshot, m.ring, s.At, to)
	b = binary.BigEndian.AppendUint64(b, uint64(s.Length))
	b = s.List.Append(binary.BigEndian.AppendUint64(b, uint64(offset)))
	fx.send(evs.Agreed, s.append(b, offset, m.cfg.PartBytes))
}

// takeSnapshot takes a part of the donor's snapshot. The donor may have made a later one: then it begins again.
func (m *Machine) takeSnapshot(p *message, fx *Effects) {
	if p.to != m.cfg.Me || m.state != StateCopying {
		return
	}
	if c := m.parts; c == nil || c.At != p.from {
		m.parts = &Snapshot{At: p.from, List: p.list}
	}
	c := m.parts
	if p.offset != uint64(c.Length) {
		return
	}
	c.State = append(c.State, slices.Clone(p.entries))
	c.Length += len(p.entries)
	if uint64(c.Length) == p.size {
		m.copied, m.copiedFrom, m.parts = newLog(c.At), c, nil
	}
	m.adopt(fx)
}
