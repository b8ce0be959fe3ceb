// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"evensong/internal/proto/evs"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

// SnapshotID is the position of a snapshot in an epoch. The zero SnapshotID stands for none.
type SnapshotID struct {
	Epoch update.Epoch
	At    update.Position
}

// Snapshot asks the owner to write a snapshot beside the log. The log keeps its old entries until a Write compacts it.
type Snapshot struct {
	Epoch    update.Epoch
	Snapshot *replica.Snapshot // it never changes
}

// snapshotOf returns the snapshot that the replica's log begins with.
func snapshotOf(r Replica) SnapshotID {
	s := r.Snapshot()
	if s == nil {
		return SnapshotID{}
	}
	return SnapshotID{r.Epoch(), s.At}
}

// fitsBeside reports whether a change has a snapshot of entries that are on disk. Updates need not wait for such a one.
func (m *Machine) fitsBeside(c *replica.Change, mark replica.Mark) bool {
	if c == nil || c.Snapshot == nil || c.Whole {
		return false
	}
	sameLog := mark.Version == m.mark.Version
	return sameLog && c.Snapshot.At <= m.mark.Length
}

// maybeSave begins to write the unsaved snapshot, if the disk has room for it.
func (m *Machine) maybeSave(d *Data, fx *Effects) {
	if m.unsaved.At == 0 || m.saving.At > 0 {
		return
	}
	if m.files != filesValid || !m.wrote {
		return
	}
	if m.unsaved != snapshotOf(d.Replica) { // the next change has a later one
		m.unsaved = SnapshotID{}
		return
	}
	s := d.Replica.Snapshot()
	if !m.room.space.Holds(int64(s.Length)) {
		return
	}
	m.saving = m.unsaved
	m.unsaved = SnapshotID{}
	fx.Snapshots = append(fx.Snapshots, Snapshot{m.saving.Epoch, s})
}

// NeedsSnapshot reports whether a write may need the bytes of the replica's snapshot. If they are freed, the write
// waits for the next snapshot. A daemon with data in memory always needs them, because it writes them when it stops.
func (m *Machine) NeedsSnapshot(r Replica) bool {
	return !m.cfg.Durable || m.files != filesValid || m.unsaved.At > 0 || r.HasSnapshotSince(m.mark)
}

// IsSaving reports whether a snapshot is on its way to the disk.
func (m *Machine) IsSaving() bool { return m.saving.At > 0 }

// HandleSnapshotWritten handles the end of a Snapshot. Without an error, the snapshot is on disk.
func (m *Machine) HandleSnapshotWritten(err error, fx *Effects) {
	if m.saving.At == 0 {
		panic("persist: a snapshot has ended that has not begun")
	}
	if err == nil {
		m.saved = m.saving
	} else {
		fx.note(evs.Warn, "cannot write a snapshot of the replicated data; old updates stay on disk until the next "+
			"snapshot", evs.Attr{Key: "reason", Value: err.Error()})
	}
	m.saving = SnapshotID{}
}

// shouldShorten reports whether the next change should repeat the entries after the saved snapshot. With such a change,
// the log can remove all of its segments. Under load the log soon begins another segment anyway. That takes too long
// if space is tight, or after deletes.
func (m *Machine) shouldShorten(d *Data, next *replica.Change) bool {
	if m.saved.At == 0 {
		return false
	}
	if next != nil {
		urgent := m.room.tight || d.Shrunk
		if !urgent || next.Whole || next.Snapshot != nil {
			return false
		}
	}
	return d.Replica.Health() == replica.Sound && m.saved == snapshotOf(d.Replica)
}
