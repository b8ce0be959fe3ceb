// SPDX-License-Identifier: Apache-2.0

package host

import (
	"log/slog"
	"sync"
	"time"

	"evensong/internal/proto/replica"
)

// dataWrite is a task for the goroutine that writes.
type dataWrite struct {
	writeID  uint64
	change   *replica.Change
	mark     replica.Mark
	start    snapshotID // a written snapshot that the log can begin with
	discards bool       // see mayDiscard

	stops bool            // this is the last task of an orderly stop; change can be nil
	whole *replica.Change // replaces change at the stop if the files are damaged; nil: no durable state
}

// writer is the state of the goroutine that writes.
type writer struct {
	space       *space
	needsBackup bool   // the files are damaged, and there is no copy of them yet
	version     uint64 // version of the durable state on disk
	failing     bool   // the last write has failed
}

func (d *dataDisk) run() {
	var watchers sync.WaitGroup
	defer close(d.done)
	defer watchers.Wait()
	defer d.snapshotWrites.Wait()
	defer d.log.Close()
	d.core.mail.post(d.tellNotices)
	watchers.Go(d.watchFiles)
	watchers.Go(d.watchRoom)
	for w := range d.work {
		if w.start.at > 0 {
			d.log.Compact(w.start.epoch, w.start.at)
		}
		if w.stops {
			d.stop(&w)
			continue
		}
		err := d.write(&w)
		d.inLoop(func() { d.written(&w, err) })
	}
}

// stop writes the last change, and notes the end of the log.
func (d *dataDisk) stop(w *dataWrite) {
	d.checkID()
	if w.whole != nil && d.log.Bytes() <= smallFiles && d.isDamaged(d.log.Check(d.openFile)) {
		w.change = w.whole
	}
	if w.change != nil && w.change.Whole {
		d.snapshotWrites.Wait()
	}
	if w.change != nil && d.write(w) == nil && w.change.Whole && d.countRepair() {
		d.core.cfg.Logger.Info(wholeLine)
	}
	// Without the note, the next start is as after a crash.
	d.space.use(0, d.log.Stop)
}

// write writes a change.
func (d *dataDisk) write(w *dataWrite) error {
	began := time.Now()
	slow := time.AfterFunc(slowWrite, func() {
		d.inLoop(func() {
			if d.busy && d.writeID == w.writeID { // else the write has ended
				d.reportDiskError(replica.DiskSlow)
			}
		})
	})
	size := d.space.sizeOf(w.change)
	if w.discards && !d.space.holds(size) {
		d.discard(w.change)
	}
	d.log.SetFilling(d.space.holds(size + plentySpace))
	err := d.space.use(size, func() error { return d.backUpAndWrite(w) })
	slow.Stop()
	took := time.Since(began)
	d.core.stats.DataWrites.Add(1)
	d.core.stats.DataWriteTime.Add(int64(took))
	if took > slowWrite {
		d.postLog(slog.LevelWarn, "writing replicated data to disk was slow and delayed updates; check the disk", slog.Duration("for", took))
	}
	switch {
	case err == nil && d.failing:
		d.core.stats.DataError.Store(nil)
		d.postLog(slog.LevelInfo, "the daemon can write replicated data to disk again")
	case err != nil:
		d.core.stats.DataError.Store(new(err.Error()))
		if !d.failing {
			d.postLog(slog.LevelError, "cannot write replicated data to disk; check its free space and permissions. "+
				"Updates wait while most voters have this problem", slog.String("reason", err.Error()))
		}
	}
	d.failing = err != nil
	return err
}

func (d *dataDisk) backUpAndWrite(w *dataWrite) error {
	var err error
	if w.change.Whole {
		err = makeDataDir(d.state) // the repair may be for its loss
	}
	if err == nil {
		err = d.backUpDamaged()
	}
	if err == nil {
		err = d.backUpLosses(w)
	}
	if err == nil {
		err = d.log.Write(w.change)
	}
	if err == nil {
		d.version = w.mark.Version
	}
	return err
}

// backUpLosses copies the files before a change removes updates that only this daemon may have.
func (d *dataDisk) backUpLosses(w *dataWrite) error {
	kind := replacedCopy
	switch {
	case d.version != 0 && d.version == w.mark.Version: // the last change repeats one whose result the loop has not seen
		return nil
	case w.change.Replaces:
	case w.change.Unconfirmed:
		kind = unconfirmedCopy
	default:
		return nil
	}
	d.log.Close() // the next write begins another file
	path, fresh, err := d.core.store.copies.keep(kind, time.Now())
	if fresh {
		d.postLog(slog.LevelWarn, noticeLine, kind.notice(path).attrs()...)
		d.core.history.loss(kind.notice(path))
		d.core.mail.post(d.tellNotices)
	}
	return err
}

// tellNotices lets the other daemons know whether this one has open notices. It belongs to the loop.
func (d *dataDisk) tellNotices() {
	d.m.HandleDataNotice(d.core.now, len(d.core.store.copies.list()) > 0, &d.core.fx)
	d.core.perform()
}

// diskErrorOf returns what the other daemons learn of an error.
func diskErrorOf(err error) replica.DiskError {
	if isFull(err) {
		return replica.DiskFull
	}
	return replica.DiskFails
}
