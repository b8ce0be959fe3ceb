// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/node"
	"evensong/internal/proto/replica"
	"evensong/internal/server/wal"
)

// dataDir is the folder in the state directory that has the replica's durable state.
const dataDir = "data"

const (
	// slowWrite is the duration above which the daemon logs a warning about a write.
	slowWrite = time.Second
	// writeRetryDelay is the pause after a write that failed.
	writeRetryDelay = time.Second
	// lastWriteTimeout is how long a daemon that stops waits for its last write.
	lastWriteTimeout = 30 * time.Second
)

// dataDisk keeps the durable state of the replica on disk. If updates wait for the disk, a goroutine writes
// continuously: each change has the updates that came during the previous write. Otherwise it writes the whole durable
// state after an orderly stop, and the next start removes it. After a later crash, that state would be too old
// to vote with.
//
//	datadisk_write.go  the goroutine that writes    datadisk_check.go  damage and its repair
//	datadisk_room.go   what a full disk changes     datadisk_space.go  the free space and its reserve
//	datacopy.go        copies of old data, and their notices
//	dataload.go        files that are too large to load
type dataDisk struct {
	core    *core
	log     *wal.Log
	id      uint64
	newID   bool // the file with the ID was damaged or missing
	durable bool
	state   string                // directory
	stored  *replica.DurableState // as read at the start
	damage  atomic.Pointer[string]
	writer

	// These belong to the loop.
	m       *node.Machine
	mark    replica.Mark // how much of the durable state is on disk
	busy    bool         // a change is being written, or has just failed
	writeID uint64       // number of the latest write
	wrote   bool         // a write has succeeded, and has removed the snapshots of an earlier process
	rewrite bool         // the files are invalid: the next change replaces them
	unsound bool         // the files still have a durable state that was not Sound at the start
	cleared bool         // the disk has dropped data that differed from the cluster's
	unsaved snapshotID   // a snapshot of the durable state that is not on disk
	saving  bool         // a snapshot is being written
	saved   snapshotID   // a written snapshot that the log does not begin with yet
	room    dataRoom

	snapshotWrites sync.WaitGroup
	work           chan dataWrite
	closing        chan struct{}
	done           chan struct{}
}

// snapshotID is the position of a snapshot; zero: none.
type snapshotID struct {
	epoch data.Epoch
	at    data.Position
}

// openDataDisk reads the content of the state directory.
func openDataDisk(dir string, durable bool, folder func(path string) wal.Dir) (*dataDisk, error) {
	d := &dataDisk{state: dir, durable: durable, work: make(chan dataWrite, 1), closing: make(chan struct{}), done: make(chan struct{})}
	if err := makeDataDir(dir); err != nil {
		return nil, fmt.Errorf("state directory: %w", err)
	}
	path := filepath.Join(dir, dataDir)
	files := folder(path)
	var err error
	if d.id, d.newID, err = readID(dir, files); err != nil {
		return nil, fmt.Errorf("state directory: %w", withAdvice(err))
	}
	if d.log, d.stored, err = wal.Open(files, d.id); err != nil {
		return nil, fmt.Errorf("%s: %w", path, withAdvice(err))
	}
	d.space = newSpace(dir, files, d.log)
	d.rewrite = !durable && d.stored != nil
	return d, nil
}

func makeDataDir(state string) error {
	err := os.Mkdir(filepath.Join(state, dataDir), 0o700)
	if err == nil {
		return syncDir(state)
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

// removeSavedState removes the durable state of an orderly stop. It is the last step of a start: if the start fails,
// the next one needs the data. A durable state that is not Sound stays until the replica has adopted a log.
func (d *dataDisk) removeSavedState() error {
	if !d.rewrite || d.durable || d.log.Damage() != nil {
		return nil
	}
	if err := d.space.use(0, d.log.Clear); err != nil {
		return fmt.Errorf("cannot remove the old replicated data from the state directory: %w", err)
	}
	d.rewrite = false
	return nil
}

// attach connects the machine that was built with d.stored.
func (d *dataDisk) attach(c *core, m *node.Machine) {
	d.core, d.m = c, m
	if d.durable {
		d.mark = m.Replica().Stored()
	}
	d.stored = nil
	d.noteDamage()
}

// maybePersist starts the writes that are due. The loop calls it after each input.
func (d *dataDisk) maybePersist() {
	if !d.durable && !d.rewrite {
		return
	}
	if d.durable {
		d.lookAtRoom()
	}
	if !d.busy {
		d.maybeWrite()
	}
	d.maybeSave()
}

func (d *dataDisk) maybeWrite() {
	w := d.next()
	if w.change == nil || w.change.Whole && d.saving { // that snapshot must not outlive the log that it belongs to
		return
	}
	if w.change.Whole || w.change.Snapshot != nil {
		d.unsaved = snapshotID{}
		d.noteSnapshot()
	}
	d.busy = true
	d.writeID++
	w.writeID, w.start, d.saved = d.writeID, d.saved, snapshotID{}
	d.work <- w
}

// next returns the change that the disk lacks.
func (d *dataDisk) next() (w dataWrite) {
	r := d.m.Replica()
	switch {
	case d.m.DataDiffers() && (!d.cleared || d.rewrite): // the next start copies the data of the others
		return dataWrite{change: wal.Nothing(), mark: d.mark}
	case !d.durable:
		return d.nextClearing()
	case d.rewrite || d.mayDiscard():
		w.change, w.mark = r.Since(replica.Mark{})
		w.discards, d.rewrite = d.mayDiscard(), true
		return w
	}
	w.change, w.mark = r.Since(d.mark)
	if d.shortens(w.change) {
		w.change, w.mark = r.Since(replica.Mark{})
		w.change.Snapshot, w.change.Whole = nil, false
	}
	// A snapshot of entries that the disk has is written beside the log, because updates need not wait for it.
	if c := w.change; c != nil && c.Snapshot != nil && !c.Whole && w.mark.Version == d.mark.Version && c.Snapshot.At <= d.mark.Length {
		d.unsaved, c.Snapshot = snapshotID{c.Epoch, c.Snapshot.At}, nil
		d.noteSnapshot()
	}
	return w
}

// nextClearing returns the change that empties the files of a daemon that keeps its data in memory.
func (d *dataDisk) nextClearing() dataWrite {
	r := d.m.Replica()
	if r.Health() != replica.Sound {
		return dataWrite{}
	}
	nothing := wal.Nothing()
	if c, _ := r.Since(replica.Mark{}); c != nil && d.unsound {
		nothing.Replaces, nothing.Unconfirmed = c.Replaces, c.Unconfirmed
	}
	return dataWrite{change: nothing}
}

// shortens reports whether the next change should repeat the entries after the saved snapshot. With such a change, the
// log can remove all of its segments. Under load the log soon begins another segment anyway, unless space is tight.
// After deletes, that could take too long.
func (d *dataDisk) shortens(next *replica.Change) bool {
	if d.saved.at == 0 || next != nil && (!d.room.tight && !d.m.DataShrunk() || next.Whole || next.Snapshot != nil) {
		return false
	}
	r := d.m.Replica()
	return r.Health() == replica.Sound && r.Epoch() == d.saved.epoch && r.Snapshot() != nil && r.Snapshot().At == d.saved.at
}

// written takes the result of a write.
func (d *dataDisk) written(w *dataWrite, err error) {
	if err != nil {
		d.room.stuck = isFull(err)
		d.reportDiskError(diskErrorOf(err))
		time.AfterFunc(writeRetryDelay, func() { d.inLoop(func() { d.busy = false }) })
		return
	}
	d.busy, d.mark, d.cleared = false, w.mark, d.m.DataDiffers() && w.change.Epoch == 0
	d.unsound, d.wrote, d.room.stuck = false, true, false
	if w.change.Whole {
		d.rewrite = false
		if d.countRepair() {
			d.core.note(slog.LevelInfo, wholeLine)
		}
	}
	if d.durable {
		d.m.HandleDataWritten(d.core.now, w.mark, &d.core.fx)
	}
}

// reportDiskError informs the other daemons why this one does not write, if updates wait for that.
func (d *dataDisk) reportDiskError(t replica.DiskError) {
	if d.durable {
		d.m.HandleDiskError(d.core.now, t, &d.core.fx)
	}
}

// inLoop runs f in the loop, and performs its effects.
func (d *dataDisk) inLoop(f func()) {
	d.core.mail.post(func() {
		f()
		d.core.perform()
	})
}

// postLog logs from a goroutine other than the loop.
func (d *dataDisk) postLog(level slog.Level, text string, attrs ...slog.Attr) {
	d.core.mail.post(func() { d.core.note(level, text, attrs...) })
}

// maybeSave writes a snapshot beside the log. Until that succeeds, the log on disk keeps its old entries.
func (d *dataDisk) maybeSave() {
	if d.unsaved.at == 0 || d.saving || d.rewrite || !d.wrote {
		return
	}
	start, s := d.unsaved, d.m.Replica().Snapshot()
	if s == nil || s.At != start.at || d.m.Replica().Epoch() != start.epoch { // the next change has a later one
		d.unsaved = snapshotID{}
		return
	}
	if !d.space.holds(s.Length) {
		return
	}
	d.unsaved, d.saving = snapshotID{}, true
	d.snapshotWrites.Go(func() {
		err := d.log.Snapshot(start.epoch, s)
		d.inLoop(func() {
			d.saving = false
			if err != nil {
				d.core.note(slog.LevelWarn, "cannot write a snapshot of the replicated data; old updates stay on "+
					"disk until the next snapshot", slog.String("reason", err.Error()))
				return
			}
			d.saved = start
		})
	})
}

// close ends the work after the loop has ended. orderly says that the machine has left the cluster and read all
// received messages. quit ends the wait.
func (d *dataDisk) close(orderly bool, quit <-chan struct{}) {
	close(d.closing)
	var last dataWrite
	if orderly {
		whole, mark := d.m.Replica().Since(replica.Mark{})
		if d.durable {
			last = d.next()
		} else if whole != nil {
			whole.Replaces, whole.Unconfirmed = whole.Replaces && d.unsound, whole.Unconfirmed && d.unsound
			last = dataWrite{change: whole, mark: mark}
		}
		last.start, last.stops, last.whole = d.saved, true, whole
		d.work <- last
	}
	close(d.work)
	why := "a write to disk is taking too long"
	select {
	case <-d.done:
		err := d.core.stats.DataError.Load()
		if err == nil {
			return
		}
		why = *err
	case <-quit:
	case <-time.After(lastWriteTimeout):
	}
	if last.change != nil && !d.durable {
		d.core.note(slog.LevelError, "cannot save the replicated data while stopping; at the next start, this daemon "+
			"will copy the data from the other daemons", slog.String("reason", why))
	}
}
