// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"evensong/internal/datalog"
	"evensong/internal/proto/node"
	"evensong/internal/proto/replica"
)

// idFile of the state directory has the number that distinguishes this daemon from another one with its name; see
// replica.Config. dataDir has the replica's memory.
const (
	idFile  = "id"
	dataDir = "data"
)

const (
	// slowWrite is the duration of a write from which the log has a warning.
	slowWrite = time.Second
	// writeAgain is the pause after a write that failed.
	writeAgain = time.Second
	// lastWrite is how long a daemon that stops waits for its last write.
	lastWrite = 30 * time.Second
)

func encodeID(id uint64) []byte {
	return withChecksum(fmt.Appendf(nil, "evensong daemon 1 %016x ", id))
}

// readID returns the number of the daemon, and draws it at the first start.
func readID(dir string) (id uint64, err error) {
	path := filepath.Join(dir, idFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		for id == 0 {
			id = rand.Uint64()
		}
		return id, writeState(dir, idFile, encodeID(id))
	}
	if err != nil {
		return 0, err
	}
	if _, err := fmt.Sscanf(string(b), "evensong daemon 1 %x", &id); err != nil || id == 0 || !bytes.Equal(b, encodeID(id)) {
		return 0, fmt.Errorf("%s is damaged. Restore it from a backup, or remove it and %s. The other daemons then treat this daemon as new", path, filepath.Join(dir, dataDir))
	}
	return id, nil
}

// dataDisk keeps the memory of the replica on disk. If updates wait for the disk, a goroutine writes continuously: each
// change has the updates that came during the previous write. Otherwise it writes the whole memory after an orderly
// stop, and the next start removes it. After a later crash, that memory would be too old to vote with.
type dataDisk struct {
	core    *core
	log     *datalog.Log
	id      uint64
	durable bool
	state   string          // directory
	kept    *replica.Change // see keep
	cleared bool            // the data of this daemon differed from the cluster's; belongs to the loop
	memory  *replica.Memory // at the start
	old     bool            // from an orderly stop; see forget

	m       *node.Machine
	mark    replica.Mark // of the content on disk; belongs to the loop
	busy    bool         // a change is being written; belongs to the loop
	turn    uint64       // counts these changes; belongs to the loop
	saving  bool         // a snapshot is being written; belongs to the loop
	saved   dataStart    // a written snapshot that the log does not begin with yet; belongs to the loop
	side    sync.WaitGroup
	work    chan dataWrite
	closing chan struct{} // failed writes are not repeated
	done    chan struct{}
}

type dataWrite struct {
	turn   uint64
	change *replica.Change
	mark   replica.Mark
	start  dataStart
}

// dataStart is the position of a snapshot; zero: none.
type dataStart struct{ data, at uint64 }

// openDataDisk reads the content of the state directory.
func openDataDisk(dir string, durable bool, folder func(path string) datalog.Dir) (*dataDisk, error) {
	d := &dataDisk{state: dir, durable: durable, work: make(chan dataWrite, 1), closing: make(chan struct{}), done: make(chan struct{})}
	var err error
	if d.id, err = readID(dir); err != nil {
		return nil, fmt.Errorf("state directory: %w", err)
	}
	path := filepath.Join(dir, dataDir)
	if err := os.Mkdir(path, 0o700); err == nil {
		err = syncDir(dir)
		if err != nil {
			return nil, fmt.Errorf("state directory: %w", err)
		}
	} else if !errors.Is(err, fs.ErrExist) {
		return nil, fmt.Errorf("state directory: %w", err)
	}
	d.log, d.memory, err = datalog.Open(folder(path), d.id)
	if err == nil && d.memory != nil && d.memory.Health == replica.Damaged {
		err = d.log.Damage()
	}
	switch {
	case errors.Is(err, datalog.ErrDamaged):
		return nil, fmt.Errorf("%s: %w. Move this directory away and start the daemon again. It copies the data from the other daemons", path, err)
	case err != nil:
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	d.old = !durable && d.memory != nil
	return d, nil
}

// forget removes the memory of an orderly stop. It is the last step of a start: if the start fails, the next one needs
// the data.
func (d *dataDisk) forget() error {
	if !d.old {
		return nil
	}
	if err := d.log.Clear(); err != nil {
		return fmt.Errorf("cannot remove the old replicated data from the state directory: %w", err)
	}
	return nil
}

// attach connects the machine that was built with d.memory.
func (d *dataDisk) attach(c *core, m *node.Machine) {
	d.core, d.m = c, m
	if d.durable {
		d.mark = m.Replica().Stored()
	}
	d.memory = nil
}

// look writes new changes. The loop calls it after each input.
func (d *dataDisk) look() {
	if d.busy || !d.durable {
		return
	}
	if change, mark, snapshot := d.next(); change != nil {
		if snapshot != nil && !d.saving {
			d.save(change.Data, snapshot)
		}
		d.busy = true
		d.turn++
		d.work <- dataWrite{d.turn, change, mark, d.saved}
		d.saved = dataStart{}
	}
}

// next returns the changes that the disk lacks. A snapshot of entries that the disk has comes alone, because updates
// need not wait for it.
func (d *dataDisk) next() (change *replica.Change, mark replica.Mark, snapshot *replica.Snapshot) {
	if d.m.DataDiffers() && !d.cleared { // the next start copies the data of the others
		d.cleared = true
		return datalog.Nothing(), d.mark, nil
	}
	change, mark = d.m.Replica().Since(d.mark)
	if change != nil && change.Snapshot != nil && mark.Version == d.mark.Version && change.Snapshot.At <= d.mark.Length {
		snapshot, change.Snapshot = change.Snapshot, nil
	}
	return change, mark, snapshot
}

// save writes a snapshot beside the log. If that fails, or another one is being written, the log on disk keeps its old
// entries until the next snapshot.
func (d *dataDisk) save(data uint64, s *replica.Snapshot) {
	d.saving = true
	d.side.Go(func() {
		err := d.log.Snapshot(data, s)
		d.core.mail.post(func() {
			d.saving = false
			if err != nil {
				d.core.note(slog.LevelWarn, "cannot write a snapshot of the replicated data; old updates stay on disk until the next snapshot", slog.String("reason", err.Error()))
				return
			}
			d.saved = dataStart{data, s.At}
		})
	})
}

func (d *dataDisk) run() {
	defer close(d.done)
	defer d.side.Wait()
	defer d.log.Close()
	for w := range d.work {
		if w.start.at > 0 {
			d.log.Compact(w.start.data, w.start.at)
		}
		if !d.write(&w) {
			continue
		}
		d.core.mail.post(func() {
			d.busy, d.mark = false, w.mark
			d.m.HandleDataWritten(d.core.now, w.mark, &d.core.fx)
			d.core.perform()
		})
	}
}

// write writes a change, and repeats it until it succeeds or the daemon stops.
func (d *dataDisk) write(w *dataWrite) bool {
	say := func(level slog.Level, text string, attrs ...slog.Attr) {
		d.core.mail.post(func() { d.core.note(level, text, attrs...) })
	}
	for failed := false; ; failed = true {
		began := time.Now()
		slow := time.AfterFunc(slowWrite, func() { d.tell(w, replica.DiskSlow) })
		err := d.keep(w.change)
		if err == nil {
			err = d.log.Write(w.change)
		}
		slow.Stop()
		took := time.Since(began)
		d.core.stats.DataWrites.Add(1)
		d.core.stats.DataWriteTime.Add(int64(took))
		if took > slowWrite {
			say(slog.LevelWarn, "writing replicated data to disk was slow and delayed updates; check the disk", slog.Duration("for", took))
		}
		if err == nil {
			if failed {
				d.core.stats.DataError.Store(nil)
				say(slog.LevelInfo, "the daemon can write replicated data to disk again")
			}
			return true
		}
		d.core.stats.DataError.Store(new(err.Error()))
		trouble := replica.DiskFails
		if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
			trouble = replica.DiskFull
		}
		d.tell(w, trouble)
		if !failed {
			say(slog.LevelError, "cannot write replicated data to disk; check its free space and permissions. Updates wait while most voters have this problem", slog.String("reason", err.Error()))
		}
		select {
		case <-d.closing:
			return false
		case <-time.After(writeAgain):
		}
	}
}

// keep copies the content on disk before a change removes updates that only this daemon may have.
func (d *dataDisk) keep(c *replica.Change) error {
	if !c.Replaces || !d.durable || c == d.kept {
		return nil
	}
	d.log.Close() // the next write begins another file
	path, err := keepData(d.state, time.Now())
	if err != nil {
		return err
	}
	d.kept = c
	if full, err := filepath.Abs(path); err == nil {
		path = full
	}
	d.core.mail.post(func() {
		d.core.note(slog.LevelWarn, "the replicated data of the cluster differs from the data of this daemon. The daemon has replaced its data, and keeps a copy of the old data",
			slog.String("path", path), slog.String("reason", "the other voters started with new data, or an operator chose the data of another daemon"),
			slog.String("next", "to read the copy: evensong data export --dir "+path+" -f FILE"))
	})
	return nil
}

// tell informs the other daemons why this one does not write, unless the write has ended.
func (d *dataDisk) tell(w *dataWrite, t replica.Trouble) {
	d.core.mail.post(func() {
		if d.busy && d.turn == w.turn {
			d.m.HandleDataTrouble(d.core.now, t, &d.core.fx)
			d.core.perform()
		}
	})
}

// close ends the work after the loop has ended. orderly says that the machine has left the cluster and read all
// received messages. quit ends the wait.
func (d *dataDisk) close(orderly bool, quit <-chan struct{}) {
	close(d.closing)
	var last *replica.Change
	if orderly && d.durable {
		last, _, _ = d.next()
	} else if orderly {
		last, _ = d.m.Replica().Since(replica.Mark{})
	}
	if last != nil {
		d.work <- dataWrite{change: last}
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
	case <-time.After(lastWrite):
	}
	if last != nil && !d.durable {
		d.core.note(slog.LevelError, "cannot save the replicated data while stopping; at the next start, this daemon will copy the data from the other daemons", slog.String("reason", why))
	}
}
