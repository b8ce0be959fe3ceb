// SPDX-License-Identifier: Apache-2.0

// Package disk performs the effects of package persist on the files of the replicated data. It starts no goroutine and
// reads no clock, so the simulator runs a Writer on a Volume in memory.
//
//	writer.go  writes, snapshots and checks        space.go   the free space and its reserve
//	state.go   the Volume of a state directory     copies.go  copies of old data, and their notices
//	load.go    files that are too large to load
package disk

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"syscall"
	"time"

	"evensong/internal/proto/persist"
	"evensong/internal/proto/replica"
	"evensong/internal/server/wal"
	"evensong/internal/shared/errno"
)

// Volume is the disk around the files of the log.
type Volume interface {
	// Space returns the free bytes and the size of the disk. The size is zero if it is unknown.
	Space() (free, size int64)
	// Reserve returns the size of the file that keeps space for a full disk.
	Reserve() int64
	// SetReserve changes that size. It does not grow after an error.
	SetReserve(bytes int64) error
	// MakeDir creates the directory of the log if it is missing.
	MakeDir() error
	// Keep makes a copy of the log's files, unless there is one. The copy may share them with the log.
	Keep(CopyKind) error
	// Open opens a file of the log, so that reads come from the disk.
	Open(name string) (io.ReadCloser, error)
}

// Config configures a Writer.
type Config struct {
	Files   wal.Dir
	Volume  Volume
	ID      uint64 // of the daemon
	Durable bool   // updates wait for the disk
	Memory  int64  // that the daemon may use; zero: unknown
	Slack   int64  // see persist.Space

	// Damaged is called when a check finds damage, and Repaired when a write has ended any damage.
	Damaged  func(why error)
	Repaired func()
	// IsCopy returns replica.Config.IsCopy, which the owner knows only after Open. It may be nil.
	IsCopy func() bool
}

// Writer owns the files of the replicated data. One goroutine calls its methods, unless they say otherwise.
type Writer struct {
	cfg   Config
	log   *wal.Log
	space space
	found persist.Config // by Open

	damage    atomic.Pointer[string] // nil: the files are not known to be damaged
	needsCopy bool                   // the files were damaged at the start, and there is no copy of them yet
	version   uint64                 // of the durable state on disk
}

// Open reads the durable state, which is nil if there is none, and returns the Writer that continues it.
func Open(cfg Config) (*Writer, *replica.DurableState, error) {
	log, stored, err := wal.Open(cfg.Files, cfg.ID)
	if err != nil {
		return nil, nil, err
	}
	log.FitMemory(cfg.Memory)
	w := &Writer{cfg: cfg, log: log}
	w.space.open(cfg.Volume, log, cfg.Slack)
	why := log.Damage()
	w.found = persist.Config{Durable: cfg.Durable, Stored: stored != nil, Unsound: why != nil, Space: w.Space()}
	if errors.Is(why, wal.ErrDamaged) {
		w.damage.Store(new(why.Error()))
		w.needsCopy = true
	}
	return w, stored, nil
}

// Found describes the disk for package persist.
func (w *Writer) Found() persist.Config { return w.found }

// Log is the log that the Writer writes.
func (w *Writer) Log() *wal.Log { return w.log }

// Start makes the changes of a daemon whose start is otherwise complete.
func (w *Writer) Start() error {
	_ = w.keepDamaged() // after an error, the first write tries again
	if !w.found.MustClear() {
		return nil
	}
	err := w.space.use(0, 0, w.log.Clear)
	if err != nil {
		return fmt.Errorf("cannot remove the old replicated data from the state directory: %w", err)
	}
	return nil
}

// Write performs a write, and returns when it is on disk or has failed. now is the time since the daemon's start. The
// caller completes the result with Took and Space.
func (w *Writer) Write(now time.Duration, job *persist.Write) (r persist.Result) {
	w.compact(job.Compact)
	if job.Discard && !w.needsCopy {
		if job.NoCopy { // a crash must not hide the loss. If even the notice does not fit, the write repeats it
			_ = w.space.use(now, 0, func() error { return w.keepLosses(job) })
		}
		r.Discarded = w.space.use(now, 0, w.log.Discard) == nil
	}
	w.log.SetFilling(job.Filler)
	space := w.Space()
	r.Err = w.space.use(now, space.Need(job.Change), func() error { return w.keepAndWrite(job) })
	if r.Err != nil {
		r.Full = IsFull(r.Err)
		return r
	}
	w.version = job.Version
	if job.Change.Whole && w.damage.Swap(nil) != nil {
		w.cfg.Repaired()
	}
	return r
}

func (w *Writer) compact(to persist.SnapshotID) {
	if to.At > 0 {
		w.log.Compact(to.Epoch, to.At)
	}
}

// keepAndWrite writes a change after the copies that it needs.
func (w *Writer) keepAndWrite(job *persist.Write) error {
	var err error
	if job.Change.Whole {
		err = w.cfg.Volume.MakeDir() // the repair may be for its loss
	}
	if err == nil {
		err = w.keepDamaged()
	}
	if err == nil {
		err = w.keepLosses(job)
	}
	if err == nil {
		err = w.log.Write(job.Change)
	}
	return err
}

// keepDamaged copies the files that were damaged at the start.
func (w *Writer) keepDamaged() error {
	if !w.needsCopy {
		return nil
	}
	err := w.cfg.Volume.Keep(DamagedCopy)
	w.needsCopy = err != nil
	return err
}

// keepLosses copies the files before a change removes updates that only this daemon may have.
func (w *Writer) keepLosses(job *persist.Write) error {
	kind := ReplacedCopy
	switch {
	case w.version != 0 && w.version == job.Version: // the last write of a stop repeats one that has succeeded
		return nil
	case job.Change.Replaces:
	case job.Change.Unconfirmed && w.cfg.IsCopy != nil && w.cfg.IsCopy():
		kind = RestoredCopy
	case job.Change.Unconfirmed:
		kind = UnconfirmedCopy
	case job.NoCopy:
		kind = OmittedCopy
	case job.Change.Uncompared:
		kind = UncomparedCopy
	default:
		return nil
	}
	w.log.Close() // the next write begins another file
	return w.cfg.Volume.Keep(kind)
}

// Snapshot writes a snapshot beside the log, and returns when it is on disk. It may run beside all other methods.
func (w *Writer) Snapshot(job persist.Snapshot) error { return w.log.Snapshot(job.Epoch, job.Snapshot) }

// Stop performs the last write of an orderly stop, and notes the end of the log. It repairs small files that are
// damaged. awaitSnapshot must return when no call of Snapshot runs.
func (w *Writer) Stop(now time.Duration, last *persist.LastWrite, awaitSnapshot func()) (err error) {
	job := last.Write
	if last.LacksSnapshot {
		err = errors.New("the files need a new snapshot, which was not ready in time")
	}
	if last.Whole != nil && w.log.Bytes() <= smallFiles {
		damaged, _ := w.check(w.cfg.Volume.Open) // the next start reports unreadable files
		if damaged {
			job.Change = last.Whole
		}
	}
	if job.Change != nil {
		if job.Change.Whole {
			awaitSnapshot()
		}
		err = w.Write(now, &job).Err
	}
	_ = w.space.use(now, 0, w.log.Stop) // without the note, the next start is as after a crash
	return err
}

// A daemon that starts with damaged files copies the data from the others. A running daemon has the data in memory. So
// it reads its files again from time to time, and replaces damaged ones before it needs them.

const (
	// CheckPause is the usual pause between two checks of smallFiles.
	CheckPause = 10 * time.Second
	smallFiles = 8 << 20
	// checkRate bounds the bytes per second that a check reads after the first smallFiles.
	checkRate = 16 << 20
)

// NextCheck returns the pause before the next Check, given that for small files. It grows in proportion for larger
// ones: to 11 minutes for 512 MiB. It may run beside all other methods.
func (w *Writer) NextCheck(small time.Duration) time.Duration {
	return max(small, time.Duration(float64(small)*float64(w.log.Bytes())/smallFiles))
}

// Check reads the files again, and reports whether it has found new damage. It calls sleep between reads of large
// files, and ends without a result if that returns false. It may run beside all other methods.
func (w *Writer) Check(sleep func(time.Duration) bool) (damaged bool, err error) {
	if w.Damage() != "" {
		return false, nil
	}
	pace := pacer{sleep: sleep}
	damaged, err = w.check(func(name string) (io.ReadCloser, error) {
		f, err := w.cfg.Volume.Open(name)
		return pacedFile{f, &pace}, err
	})
	if errors.Is(err, errStopped) {
		return false, nil
	}
	return damaged, err
}

func (w *Writer) check(open func(name string) (io.ReadCloser, error)) (damaged bool, err error) {
	err = w.log.Check(open)
	if !errors.Is(err, wal.ErrDamaged) && !errno.Is(err, syscall.EIO) {
		return false, err
	}
	if w.damage.Swap(new(err.Error())) == nil {
		w.cfg.Damaged(err)
	}
	return true, nil
}

// Damage returns why the files are damaged. It is empty if they are not, or are repaired. It may run beside all other
// methods.
func (w *Writer) Damage() string {
	why := w.damage.Load()
	if why == nil {
		return ""
	}
	return *why
}

// errStopped ends a check because the daemon stops.
var errStopped = errors.New("the daemon stops")

// pacer keeps the reads of one check at checkRate.
type pacer struct {
	sleep func(time.Duration) bool
	read  int // bytes
}

type pacedFile struct {
	io.ReadCloser
	pace *pacer
}

func (f pacedFile) Read(b []byte) (int, error) {
	if f.pace.read > smallFiles && !f.pace.sleep(time.Duration(len(b))*time.Second/checkRate) {
		return 0, errStopped
	}
	n, err := f.ReadCloser.Read(b)
	f.pace.read += n
	return n, err
}
