// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"errors"
	"iter"
	"slices"

	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
)

// The owner of a durable replica writes its state in steps. Since returns the new part, and HandleWritten takes
// the mark of the part that is on disk. After a restart, Apply restores the durable state from these steps.

// Mark identifies a moment of the durable state of one Machine. The zero Mark stands for an empty disk.
type Mark struct {
	Version   uint64
	Length    update.Position // for HandleWritten
	epoch     update.Epoch
	committed update.Position
	snapshot  update.Position // position of the log's first entry
	resisted  update.Epoch
	usedAt    uint64
	aside     bool
}

// mark returns the mark of the present moment.
func (m *Machine) mark() Mark {
	return Mark{m.version, m.log.length, m.epoch, m.committed, m.base(), m.resisted, m.use.at, m.aside}
}

// Version is the present Mark.Version.
func (m *Machine) Version() uint64 { return m.version }

// Change is the difference between one durable state and a later one.
type Change struct {
	Epoch     update.Epoch     // as in DurableState
	Family    update.Epoch     // as in DurableState
	LastTerm  evs.RingID       // as in DurableState
	Committed update.Position  // as in DurableState
	Snapshot  *Snapshot        // takes the place of the entries before it; nil: as before
	From      update.Position  // the log keeps the entries before this position,
	Entries   iter.Seq[[]byte] // and continues with these, which have at least one byte each
	Replaces  bool             // other data replaces updates. The owner must keep the old log, perhaps their only copy

	Protection // as in DurableState

	// Whole: the change has the whole durable state, and nothing on the disk counts after it. Epoch can be the same as
	// before, with an earlier snapshot or none.
	Whole bool
	// Dropped has the updates that leave the log, and may be in no other log. The owner must keep them.
	Dropped []Dropped
	// Unconfirmed: the durable state was Doubtful, and there is no other voter that could have the lost updates.
	// Or the files were copies, and too few voters have sound logs to rule out a loss.
	Unconfirmed bool
	// Uncompared: the new log may lack committed updates of the old one, but the lineages cannot tell. Usually it has
	// them all. The owner reports that, and keeps the old log if it has room.
	Uncompared bool
}

// Nothing returns the change after which the disk has no durable state.
func Nothing() *Change {
	return &Change{Whole: true, Entries: func(func([]byte) bool) {}}
}

// Dropped is an update that has left the log.
type Dropped struct {
	Epoch    update.Epoch
	Position update.Position
	Update   []byte // in the encoding of package data
}

// Stored returns the mark of the durable state that New was given. The owner calls it before the first input. If that
// durable state is Damaged, the mark stands for an empty disk.
func (m *Machine) Stored() Mark {
	if !m.votes || m.health == Damaged {
		return Mark{}
	}
	return m.mark()
}

// Since returns the change of the durable state since a mark, and the mark of the present moment. The change is nil if
// nothing needs to be written. A durable state that is not Sound has no change, so the disk keeps the evidence for the
// next start. Another goroutine may read the entries while the replica continues.
func (m *Machine) Since(mark Mark) (*Change, Mark) {
	if !m.votes || m.health != Sound {
		return nil, mark
	}
	now := m.mark()
	whole := m.replacesAll(&mark)
	from := mark.Length
	var snapshot *Snapshot
	if m.HasSnapshotSince(mark) {
		snapshot = m.snapshot
	} else {
		// With the log of another daemon, the durable state can begin earlier than the disk. The disk keeps its
		// snapshot.
		now.snapshot = mark.snapshot
	}
	switch {
	case whole:
		from = 0
	case m.version != mark.Version:
		from = mark.committed // another log, which has all committed entries unchanged
	case from == m.log.length && snapshot == nil && !m.isStale(&mark):
		return nil, now
	}
	from = max(from, m.base())
	c := &Change{
		Epoch: m.epoch, LastTerm: m.lastTerm, Committed: m.committed, Snapshot: snapshot, From: from, Entries: m.log.from(from),
		Replaces: m.replaced > max(mark.Version, m.written), Whole: whole, Unconfirmed: m.unconfirmed > max(mark.Version, m.written),
	}
	c.Uncompared = !c.Replaces && m.uncompared > max(mark.Version, m.written)
	c.Family = m.olderFamily()
	c.Protection = m.protection()
	if m.dropping > mark.Version {
		c.Dropped = slices.Clip(m.dropped)
	}
	return c, now
}

// replacesAll reports whether nothing counts that the disk had at a mark.
func (m *Machine) replacesAll(mark *Mark) bool {
	return m.epoch != mark.epoch || m.cleared > mark.Version
}

// HasSnapshotSince reports whether the change since a mark includes the snapshot, if there is one.
func (m *Machine) HasSnapshotSince(mark Mark) bool {
	return m.replacesAll(&mark) || m.base() > mark.snapshot
}

// from yields the entries from position p on. Another goroutine may read them, because the log never changes an entry.
func (l *log) from(p update.Position) iter.Seq[[]byte] {
	i := len(l.blocks)
	for i > 0 && l.blocks[i-1].first+update.Position(len(l.blocks[i-1].ends)) > p {
		i--
	}
	part := log{base: l.base, length: l.length, blocks: slices.Clone(l.blocks[i:])}
	return func(yield func([]byte) bool) {
		for i := range part.blocks {
			b := &part.blocks[i]
			start := uint32(0)
			for k, end := range b.ends {
				if b.first+update.Position(k) >= p && !yield(b.buf[start:end:end]) {
					return
				}
				start = end
			}
		}
	}
}

// ErrChange is the error of Apply.
var ErrChange = errors.New("replica: the change does not follow the stored data")

// Apply applies a change to the durable state. The zero DurableState is the one before the first change. After an
// error, the state must not be used.
func (durable *DurableState) Apply(c *Change) error {
	if c.Epoch != durable.Epoch || c.Whole {
		durable.content = content{}
	}
	switch s := c.Snapshot; {
	case s == nil:
	case s.At < durable.log.base:
		return ErrChange
	case s.At >= min(durable.log.length, c.From):
		durable.content = contentOf(s) // the change has all entries after it
	default:
		durable.compact(s)
	}
	if c.From > durable.log.length || c.From < durable.log.base {
		return ErrChange
	}
	durable.cut(c.From)
	for e := range c.Entries {
		if len(e) == 0 {
			return ErrChange
		}
		durable.append(e)
	}
	durable.Epoch, durable.LastTerm, durable.Committed, durable.Health = c.Epoch, c.LastTerm, c.Committed, Sound
	durable.Family = c.Family
	durable.Protection = c.Protection
	return nil
}

// Replay returns the state after all entries of a durable state, committed or not.
func Replay(durable *DurableState) (state *data.State, err error) {
	m := New(Config{}, durable)
	state = data.New(m.epoch)
	if m.snapshot != nil {
		if state, err = data.Restore(m.snapshot.State, nil); err != nil {
			return nil, err
		}
	}
	for p := m.base(); p < m.log.length; p++ {
		update := m.Update(p)
		if update != nil {
			state.Apply(update)
		} else {
			state.Skip()
		}
	}
	return state, nil
}
