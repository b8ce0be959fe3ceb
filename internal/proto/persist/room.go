// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/replica"
)

// Deletes must be written too, and they free space only when a snapshot has replaced the old files. So a disk is short
// while it has no room for a snapshot and a margin. If most voters say so, the daemons refuse updates that need room.
// Before that, the disk is tight: snapshots then come as soon as they free some space.

const (
	// Slack is the usual Space.Slack.
	Slack = 64 << 10
	// garbageSlacks is the least space that is worth a snapshot: 512 KiB.
	garbageSlacks = 8
	// plentySlacks is more than the margins and the updates that can wait for a disk: 512 MiB.
	plentySlacks = 8 << 10
	// shortenPause is the least time between two requests for a snapshot.
	shortenPause = time.Second
)

// Space is a measurement of the disk, in bytes.
type Space struct {
	Free    int64 // without the reserve
	Files   int64 // size of the log with its snapshot
	Margin  int64 // for updates that are under way, and those that need no room
	Starved bool  // the disk has no room for the whole reserve

	// Slack is the space that a write may need beside its entries. The other thresholds are multiples of it, so a
	// simulation can scale them to a small disk.
	Slack int64
}

// Holds reports whether the disk has room for so many bytes, beside the reserve.
func (s *Space) Holds(bytes int64) bool { return bytes+s.Slack <= s.Free }

// Plenty is the free space from which on a write cannot fill the disk.
func (s *Space) Plenty() int64 { return plentySlacks * s.Slack }

// Need returns the space that a change needs. While there is plenty, it leaves out the entries.
func (s *Space) Need(c *replica.Change) int64 {
	bytes := snapshotBytes(c)
	if s.Free >= bytes+s.Plenty() {
		return bytes
	}
	return bytes + entryBytes(c)
}

func snapshotBytes(c *replica.Change) int64 {
	if c.Snapshot == nil {
		return 0
	}
	return int64(c.Snapshot.Length)
}

func entryBytes(c *replica.Change) (bytes int64) {
	const lengthBytes = 4
	for e := range c.Entries {
		bytes += lengthBytes + int64(len(e))
	}
	return bytes
}

// room is the state about the free space.
type room struct {
	space  Space
	tight  bool
	short  bool
	stuck  bool          // the last write has found no room
	excess int64         // bytes by which the last snapshot exceeds its data
	askAt  time.Duration // the earliest time of the next request for a snapshot
}

// noteSnapshot takes the size of the replica's snapshot.
func (r *room) noteSnapshot(d *Data) { r.excess = max(0, int64(d.Replica.Size().Snapshot)-d.Bytes) }

// HandleSpace takes a measurement. The owner measures about once a second, because other programs use the disk, too.
func (m *Machine) HandleSpace(s Space) { m.room.space = s }

// IsFull reports whether the disk is short, or had no room for the last write.
func (m *Machine) IsFull() bool { return m.room.short || m.room.stuck }

// IsTight reports whether the disk takes snapshots early, to free space.
func (m *Machine) IsTight() bool { return m.room.tight }

// watchRoom compares the free space with the size of the data.
func (m *Machine) watchRoom(now time.Duration, d *Data, fx *Effects) {
	r := &m.room
	s := &r.space
	troubled := s.Starved || r.tight || r.short || r.stuck
	if !troubled && s.Free > d.Bytes+s.Plenty() {
		return
	}
	free := s.Free - int64(d.Replica.Uncommitted())
	r.tight = free < d.Bytes+2*s.Margin || s.Starved
	short := free < d.Bytes+s.Margin || s.Starved
	if m.hasTwoSnapshots() {
		short = r.short || free < s.Margin/2
	}
	if short != r.short {
		m.setShort(short, free, d.Bytes+s.Margin, fx)
	}
	fitsBeside := d.Bytes+s.Margin/4 < free
	fitsInstead := r.stuck && r.holdsInstead(d.Bytes)
	worthwhile := r.stuck || s.Files-d.Bytes-r.excess > garbageSlacks*s.Slack
	if r.tight && worthwhile && (fitsBeside || fitsInstead) {
		m.maybeShorten(now, d, fx)
	}
}

// hasTwoSnapshots reports whether a snapshot beside the log has its space, while the old files still have theirs.
func (m *Machine) hasTwoSnapshots() bool { return m.saving.At > 0 || m.saved.At > 0 }

// holdsInstead reports whether so many bytes fit on the disk in place of the files.
func (r *room) holdsInstead(bytes int64) bool {
	return bytes+3*r.space.Margin < r.space.Free+r.space.Files
}

func (m *Machine) setShort(short bool, free, needed int64, fx *Effects) {
	m.room.short = short
	fx.Report.Room = true
	fx.Report.Short = short
	if !short {
		fx.note(evs.Info, "the disk of the state directory has room again")
		return
	}
	fx.note(evs.Error, "the disk of the state directory is nearly full. Without a quorum of healthy disks, updates "+
		"that add data are refused; delete entries, or free space on the disk",
		evs.Attr{Key: "path", Value: m.cfg.Path}, evs.Attr{Key: "free", Value: max(free, 0)},
		evs.Attr{Key: "needed", Value: needed})
}

// maybeShorten asks the replica to replace its entries, unless the last snapshot is still on its way to the disk.
func (m *Machine) maybeShorten(now time.Duration, d *Data, fx *Effects) {
	r := &m.room
	aboutToSave := m.unsaved.At > 0 && r.space.Holds(int64(d.Replica.Size().Snapshot))
	if aboutToSave || m.hasTwoSnapshots() {
		return
	}
	tooSoon := now < r.askAt
	if tooSoon || d.Replica.Committed() <= snapshotOf(d.Replica).At {
		return
	}
	r.askAt = now + shortenPause
	fx.Report.Shorten = true
}

// mayDiscard reports whether a daemon with a full disk may remove its files to get room for the whole durable state.
// That is its only way back if the other voters have gone on. They have all that the files have. If the daemon crashes
// in between, it starts as damaged.
func (m *Machine) mayDiscard(d *Data) bool {
	if !m.room.stuck {
		return false
	}
	r := d.Replica
	othersAhead := r.State() == replica.StateStarted && r.OnDisk() && r.Committed() > m.mark.Length
	size := r.Size()
	return othersAhead && m.room.holdsInstead(int64(size.Snapshot+size.Entries))
}
