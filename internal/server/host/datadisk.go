// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"sync"
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/proto/persist"
	"evensong/internal/proto/replica"
	"evensong/internal/server/disk"
	"evensong/internal/server/statedir"
	"evensong/internal/server/wal"
)

// lastWriteTimeout is how long a daemon that stops waits for its last write.
const lastWriteTimeout = 30 * time.Second

// dataDisk has the goroutines that wait for the disk of the replicated data. The node decides what they do (package
// persist), and package disk does it.
type dataDisk struct {
	core   *core
	files  *disk.Writer
	id     uint64
	newID  bool                  // the file with the ID was damaged or missing
	stored *replica.DurableState // as read at the start

	writes    chan persist.Write // has at most one
	last      *persist.LastWrite // set before writes is closed; nil: the stop is not orderly
	snapshots sync.WaitGroup
	closing   chan struct{}
	done      chan struct{}
}

// openData opens the replicated data of the state directory, unless the daemon cannot hold it.
func (c *core) openData() error {
	memory := c.cfg.Memory.Bytes
	c.needs = disk.FilesNeed(c.cfg.StateDir, memory)
	if c.needs != 0 {
		return nil
	}
	if c.cfg.ownMemory { // loading leaves as much garbage as there is data
		c.collector.SetDataSize(int(min(disk.Bytes(c.cfg.StateDir), math.MaxInt)))
	}
	d := &dataDisk{core: c, writes: make(chan persist.Write, 1), closing: make(chan struct{}), done: make(chan struct{})}
	err := d.open()
	if err != nil {
		return err
	}
	if d.stored != nil && !node.CanLoad(memory, d.stored.Size()) {
		d.files.Log().Close()
		c.needs = node.MemoryFor(d.stored.Size())
		return nil
	}
	c.disk = d
	return nil
}

// path is the directory of the log.
func (d *dataDisk) path() string { return filepath.Join(d.core.cfg.StateDir, disk.DataDir) }

// loadingFolder reports the progress of its reads during the start.
type loadingFolder struct {
	wal.Folder
	progress func() // nil: the start has read its files
}

func (f *loadingFolder) Read(name string) ([]byte, error) {
	if f.progress == nil {
		return f.Folder.Read(name)
	}
	return f.ReadParts(name, f.progress)
}

// Pieces reads the snapshot, which only the start does.
func (f *loadingFolder) Pieces(name string) ([][]byte, error) { return f.ReadPieces(name, f.progress) }

func (d *dataDisk) open() error {
	cfg := d.core.cfg
	files := disk.Config{
		Files:   wal.Folder(d.path()),
		Volume:  &disk.StateDir{Path: cfg.StateDir, Copies: d.core.stateDir.Copies(), Kept: d.noteCopy},
		Durable: cfg.DataOnDisk, Memory: cfg.Memory.Bytes, Slack: persist.Slack,
		Damaged: d.noteDamage, Repaired: d.noteRepair, IsCopy: func() bool { return d.core.isCopy },
	}
	if cfg.Loading != nil {
		folder := &loadingFolder{Folder: wal.Folder(d.path()), progress: cfg.Loading}
		defer func() { folder.progress = nil }()
		files.Files = folder
	}
	if cfg.EditDisk != nil {
		cfg.EditDisk(&files)
	}
	err := files.Volume.MakeDir()
	if err != nil {
		return fmt.Errorf("state directory: %w", err)
	}
	d.id, d.newID, err = d.core.stateDir.LoadID(files.Files, cfg.Rand)
	if err != nil {
		return fmt.Errorf("state directory: %w", statedir.WithAdvice(err))
	}
	files.ID = d.id
	d.files, d.stored, err = disk.Open(files)
	if err != nil {
		return fmt.Errorf("%s: %w", d.path(), statedir.WithAdvice(err))
	}
	return nil
}

// perform begins the work that the last input has asked for. It does not wait.
func (d *dataDisk) perform(fx *Effects) {
	for _, w := range fx.Writes {
		d.writes <- w
	}
	for _, s := range fx.Snapshots {
		d.snapshots.Go(func() {
			err := d.files.Snapshot(s)
			d.core.postInput(func(c *core) { c.node.HandleSnapshotWritten(c.now, err, &c.fx) })
		})
	}
}

// awaitsSnapshot reports whether the last write of a stop would lack its snapshot. It accepts nil.
func (d *dataDisk) awaitsSnapshot() bool { return d != nil && d.core.node.DiskAwaitsSnapshot() }

// run performs the writes until close.
func (d *dataDisk) run() {
	var watchers sync.WaitGroup
	defer close(d.done)
	defer watchers.Wait()
	defer d.snapshots.Wait()
	defer d.files.Log().Close()
	d.core.postInput(d.tellNotices)
	watchers.Go(d.watchFiles)
	watchers.Go(d.watchSpace)
	for w := range d.writes {
		d.write(&w)
	}
	if d.last == nil {
		return
	}
	d.core.stateDir.CheckID(d.id)
	err := d.files.Stop(time.Since(d.core.start), d.last, d.snapshots.Wait)
	if d.last.Change != nil || d.last.LacksSnapshot {
		d.noteError(err)
	}
}

func (d *dataDisk) write(w *persist.Write) {
	began := time.Since(d.core.start)
	result := d.files.Write(began, w)
	took := time.Since(d.core.start) - began
	d.core.stats.DataWrites.Add(1)
	d.core.stats.DataWriteTime.Add(int64(took))
	d.noteError(result.Err)
	hasAppended := result.Err == nil && !w.Change.Whole
	d.core.postInput(func(c *core) {
		if hasAppended {
			c.logWrites.Add(took, 1)
		}
		r := result
		r.Took = took
		r.Space = d.files.Space() // read here, or it could be older than the last one of watchSpace
		c.node.HandleDiskWritten(c.now, r, &c.fx)
	})
}

// noteError shows the result of a write in the statistics.
func (d *dataDisk) noteError(err error) {
	if err == nil {
		d.core.stats.DataError.Store(nil)
	} else {
		d.core.stats.DataError.Store(new(err.Error()))
	}
}

// watchSpace notices what other programs do to the disk, until the daemon stops.
func (d *dataDisk) watchSpace() {
	for running := true; running; running = d.sleep(disk.RefillPause) {
		matters := d.files.Refill()
		if matters {
			d.core.postInput(func(c *core) { c.node.HandleDiskSpace(c.now, d.files.Space(), &c.fx) })
		}
	}
}

// watchFiles checks the files of the state directory until the daemon stops.
func (d *dataDisk) watchFiles() {
	for d.sleep(d.files.NextCheck(cmp.Or(d.core.cfg.checkPause, disk.CheckPause))) {
		d.core.stateDir.CheckRing()
		d.core.stateDir.CheckID(d.id)
		damaged, err := d.files.Check(d.sleep)
		if damaged {
			d.core.postInput(func(c *core) { c.node.HandleDiskDamage(c.now, &c.fx) })
		} else if err != nil {
			d.postLog(slog.LevelWarn, "cannot read the replicated data on disk, so the next start would fail; check "+
				"the permissions", slog.String("reason", err.Error()))
		}
	}
}

// sleep reports whether a time has passed before the daemon stops.
func (d *dataDisk) sleep(span time.Duration) bool {
	select {
	case <-d.closing:
		return false
	case <-time.After(span):
		return true
	}
}

// close ends the work after the loop has ended. orderly says that the machine has left the cluster and read all
// received messages. quit ends the wait.
func (d *dataDisk) close(orderly bool, quit <-chan struct{}) {
	close(d.closing)
	saves := false
	if orderly {
		d.last = new(d.core.node.StopDisk())
		saves = d.last.LacksSnapshot || (d.last.Change != nil && !d.core.cfg.DataOnDisk)
	}
	close(d.writes)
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
	if saves {
		d.core.note(slog.LevelError, "cannot save the replicated data while stopping; at the next start, this daemon "+
			"will copy the data from the other daemons", slog.String("reason", why))
	}
}
