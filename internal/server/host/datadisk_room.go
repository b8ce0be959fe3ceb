// SPDX-License-Identifier: Apache-2.0

package host

import (
	"log/slog"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/replica"
)

// Deletes must be written too, and they free space only when a snapshot has replaced the old files. So a disk is short
// while it has no room for a snapshot and a margin. If most voters say so, the daemons refuse updates that need room.
// Before that, the disk is tight: snapshots then come as soon as they free some space.

const (
	// roomPause is the time between two measurements of an idle disk, and between two requests for a snapshot.
	roomPause = time.Second
	// leastGarbage is the least space that is worth a snapshot.
	leastGarbage = 512 << 10
)

// dataRoom is the loop's state about the free space.
type dataRoom struct {
	short, tight bool
	stuck        bool          // the last write has found no room
	excess       int64         // of the last snapshot over the size of its data
	asked        time.Duration // for a snapshot
}

// noteSnapshot takes the size of the replica's snapshot.
func (d *dataDisk) noteSnapshot() {
	d.room.excess = int64(d.m.Replica().Size().Snapshot - d.m.DataUsage().Size())
	d.room.excess = max(0, d.room.excess)
}

// lookAtRoom compares the free space with the size of the data.
func (d *dataDisk) lookAtRoom() {
	r, s := &d.room, d.space
	free, margin, starved := s.free.Load(), s.margin.Load(), s.starved.Load()
	live := int64(d.m.DataUsage().Size())
	if free > live+plentySpace && !starved && !r.tight && !r.short && !r.stuck {
		return
	}
	free -= int64(d.m.Replica().Uncommitted())
	r.tight = free < live+2*margin || starved
	short := free < live+margin || starved
	if d.saving || d.saved.at > 0 { // the snapshot has its space, and the old files still have theirs
		short = r.short || free < margin/2
	}
	if short != r.short {
		d.setShort(short, free, live+margin)
	}
	files := s.files.Load()
	fits := live+margin/4 < free || r.stuck && live+3*margin < s.free.Load()+files
	if r.tight && fits && (r.stuck || files-live-r.excess > leastGarbage) {
		d.askSnapshot()
	}
}

func (d *dataDisk) setShort(short bool, free, needed int64) {
	d.room.short = short
	if short {
		d.core.note(slog.LevelError, "the disk of the state directory is nearly full. While most voters have this "+
			"problem, updates that need room are refused; delete entries, or free space on the disk",
			slog.String("path", d.state), slog.Int64("free", max(free, 0)), slog.Int64("needed", needed))
	} else {
		d.core.note(slog.LevelInfo, "the disk of the state directory has room again")
	}
	// The loop is performing effects, so the input must wait.
	d.inLoop(func() { d.m.HandleDataRoom(d.core.now, short, &d.core.fx) })
}

// askSnapshot lets the replica replace its entries, unless the last snapshot is still on its way to the disk.
func (d *dataDisk) askSnapshot() {
	r, base := d.m.Replica(), data.Position(0)
	if s := r.Snapshot(); s != nil {
		base = s.At
	}
	underway := d.saving || d.saved.at > 0 || d.unsaved.at > 0 && d.space.holds(r.Size().Snapshot)
	if underway || r.Committed() <= base || d.room.asked > 0 && d.core.now < d.room.asked+roomPause {
		return
	}
	d.room.asked = d.core.now
	d.inLoop(func() { d.m.ShortenData(d.core.now, &d.core.fx) })
}

// mayDiscard reports whether a daemon with a full disk may remove its files to get room for the whole durable state.
// That is its only way back if the other voters have gone on. They have all that the files have. If the daemon crashes
// in between, it starts as damaged.
func (d *dataDisk) mayDiscard() bool {
	r := d.m.Replica()
	if !d.room.stuck || r.State() != replica.StateStarted || !r.OnDisk() || r.Committed() <= d.mark.Length {
		return false
	}
	size, s := r.Size(), d.space
	return int64(size.Snapshot+size.Entries)+3*s.margin.Load() < s.free.Load()+s.files.Load()
}

// discard removes the files, unless the change needs a copy of them.
func (d *dataDisk) discard(c *replica.Change) {
	if !c.Replaces && !c.Unconfirmed && !d.needsBackup && d.space.use(0, d.log.Discard) == nil {
		d.postLog(slog.LevelWarn, "the disk is full; the daemon has removed its old files, which the other voters have, and writes the data again")
	}
}

// watchRoom notices what other programs do to the disk, until the daemon stops.
func (d *dataDisk) watchRoom() {
	was := int64(0)
	for {
		d.space.refill()
		// An idle daemon with much space stays asleep.
		free := d.space.free.Load()
		if least := min(free, was); least < 2*d.space.files.Load()+plentySpace || d.space.starved.Load() {
			d.inLoop(func() {})
		}
		was = free
		if !d.sleep(roomPause) {
			return
		}
	}
}
