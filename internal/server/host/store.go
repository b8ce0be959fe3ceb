// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/membership"
	"evensong/internal/server/disk"
	"evensong/internal/server/wal"
	"evensong/internal/shared/errno"
)

// ringFile of the state directory has the highest ring sequence number of this daemon. It is a line of text with a
// checksum, so that an operator can read it and damage is noticed.
const ringFile = "ring"

// errDamaged and errNewer are the errors for the content of a file with one line.
var (
	errDamaged = errors.New("the file is damaged")
	errNewer   = errors.New("the file was written by a newer release; use that release or a later one")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encodeRing is the content of ringFile.
func encodeRing(seq uint64) []byte {
	return withChecksum(fmt.Appendf(nil, "evensong ring 1 %d ", seq))
}

func withChecksum(b []byte) []byte {
	return fmt.Appendf(b, "crc32c %08x\n", crc32.Checksum(b, castagnoli))
}

// decodeRing accepts exactly what encodeRing writes.
func decodeRing(b []byte) (uint64, error) { return decodeLine(b, "evensong ring ", "%d", encodeRing) }

// decodeLine reads the number of a file that begins with a title and the digit of its version. A higher digit means a
// newer file, unless the rest of the line is right for version 1: then the disk has changed the digit.
func decodeLine(b []byte, title, format string, encode func(uint64) []byte) (n uint64, err error) {
	rest, ok := bytes.CutPrefix(b, []byte(title))
	if !ok || len(rest) < 2 || rest[1] != ' ' {
		return 0, errDamaged
	}
	_, err = fmt.Sscanf(string(rest[2:]), format, &n)
	intact := err == nil && bytes.Equal(rest[1:], encode(n)[len(title)+1:])
	switch {
	case intact && rest[0] == '1':
		return n, nil
	case !intact && rest[0] > '1' && rest[0] <= '9':
		return 0, errNewer
	}
	return 0, errDamaged
}

// readRing returns the stored ring sequence number, or zero if there was never one.
func readRing(dir string) (uint64, error) {
	path := filepath.Join(dir, ringFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("cannot read the stored ring number: %w", err)
	}
	seq, err := decodeRing(b)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", path, err)
	}
	return seq, nil
}

// withAdvice adds to the error of a file that cannot be read what the operator must do.
func withAdvice(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w. Give all files of the state directory to the user of the daemon, and start it again", err)
	}
	return err
}

// writeRing replaces the stored number. On a full disk it overwrites the file, which needs no space. The line is
// shorter than a sector, so a loss of power does not tear it.
func writeRing(dir string, seq uint64) error {
	line := encodeRing(seq)
	err := writeState(dir, ringFile, line)
	if !disk.IsFull(err) {
		return err
	}
	f, openErr := os.OpenFile(filepath.Join(dir, ringFile), os.O_WRONLY, 0)
	if openErr != nil {
		return err
	}
	if _, err = f.Write(line); err == nil {
		err = f.Truncate(int64(len(line)))
	}
	return errors.Join(err, f.Sync(), f.Close())
}

// writeState replaces a file. At every moment, either the old or the new one is there, and the new one survives a crash
// after writeState has returned.
func writeState(dir, name string, content []byte) (err error) {
	f, err := os.CreateTemp(dir, ringFile+".tmp*")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			f.Close()
			os.Remove(f.Name())
		}
	}()
	if _, err = f.Write(content); err != nil {
		return err
	}
	if err = f.Sync(); err != nil {
		return err
	}
	if err = f.Close(); err != nil {
		return err
	}
	if err = wal.Folder(dir).Rename(filepath.Base(f.Name()), name); err != nil {
		return err
	}
	return syncDir(dir)
}

// syncDir makes the names in a directory durable.
func syncDir(dir string) error { return wal.Folder(dir).Sync() }

// syncParents makes the path of a new state directory durable, also if another program has just created it. Otherwise a
// loss of power could remove the directory with all synced files. Only the error of a failing disk counts, because a
// parent may be read-only, or closed to this user.
func syncParents(dir string, sync func(dir string) error) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	if target, err := filepath.EvalSymlinks(dir); err == nil {
		dir = target
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if err := sync(filepath.Dir(dir)); errno.Is(err, syscall.EIO) {
			return err
		}
	}
	return nil
}

// cleanState removes the files of a crash between create and rename.
func cleanState(dir string) {
	left, err := filepath.Glob(filepath.Join(dir, ringFile+".tmp*"))
	if err != nil {
		return
	}
	for _, f := range left {
		os.Remove(f) // if it stays, no code reads it
	}
}

// store writes ring numbers in a separate goroutine, because fsync may take longer than a token may wait.
type store struct {
	dir           string
	stats         *Stats
	stored        func(id uint64, err error) // called from run
	repaired      func(name string)          // called from any goroutine
	onVotersError func(err error)            // called from run, if votersFile cannot be written
	lock          *os.File
	made          bool // the directory is new
	bad           bool // the file was damaged at the start
	copies        *disk.Copies

	mu     sync.Mutex
	wake   sync.Cond
	queue  []storeJob // the machine's unfinished stores, and its newest voters
	closed bool
	done   chan struct{}
	// writers has a channel for each other writer in the directory, closed when that writer ends.
	writers []<-chan struct{}

	// Owned by run.
	last           uint64                  // content of ringFile
	unwritten      *membership.KnownVoters // nil: votersFile has the newest ones
	hasVotersError bool                    // the last write of votersFile has failed

	slack time.Duration // see Config.Slack
}

// storeJob is a ring sequence number to write, with the ID for its result.
type storeJob struct {
	ID      uint64
	RingSeq uint64
	Check   bool                    // no number: read the file again, and repair it
	Voters  *membership.KnownVoters // no number: replace votersFile
}

// openStore locks dir and reads its content.
func openStore(dir string, stats *Stats) (*store, error) {
	_, missing := os.Stat(dir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("state directory: %w", err)
	}
	lock, err := lockFile(filepath.Join(dir, "lock"))
	if err != nil {
		return nil, advice.Errorf("state directory %s: %w", dir, withAdvice(err))
	}
	cleanState(dir)
	seq, err := readRing(dir)
	if seq == 0 && err == nil { // the first start
		err = syncParents(dir, syncDir)
	}
	bad := errors.Is(err, errDamaged)
	if err != nil && !bad {
		lock.Close()
		return nil, withAdvice(err)
	}
	if err := membership.CheckStoredRing(seq); err != nil {
		lock.Close()
		return nil, fmt.Errorf("%s: %w. The number comes from a damaged disk or from another daemon. Stop all daemons "+
			"with such a number, remove this file from each state directory, and start them again", filepath.Join(dir, ringFile), err)
	}
	s := &store{dir: dir, stats: stats, lock: lock, last: seq, made: missing != nil, bad: bad, done: make(chan struct{})}
	s.copies, s.repaired = disk.OpenCopies(dir), func(string) {}
	s.onVotersError = func(error) {}
	s.wake.L = &s.mu
	return s, nil
}

// repairState logs the open notices, and repairs the files "ring" and "id". The ring number must not be below that of
// the log, or the next primary would seem older than the last one. Membership needs no more: after a lost number, the
// incarnation still distinguishes the rings of this daemon from its earlier ones.
func (c *core) repairState() {
	s := c.store
	s.repaired = func(name string) {
		c.stats.DataRepairs.Add(1)
		c.notes.put(slog.LevelWarn, "a file of the state directory was damaged, missing or too old. The daemon has "+
			"repaired it; check the disk", slog.String("path", filepath.Join(s.dir, name)))
	}
	for _, n := range s.copies.Notices() {
		c.cfg.Logger.LogAttrs(context.Background(), slog.LevelWarn, noticeLine, c.noticeAttrs(n)...)
	}
	least := uint64(0)
	if c.disk != nil && c.disk.stored != nil && membership.CheckStoredRing(c.disk.stored.LastTerm.Seq) == nil {
		least = c.disk.stored.LastTerm.Seq
	}
	if s.bad || s.last < least {
		s.last = max(s.last, least)
		s.repair()
	}
	if c.disk != nil && c.disk.newID {
		s.repaired(idFile)
	}
}

// check repairs the file if it does not have the last number.
func (s *store) check() {
	seq, err := readRing(s.dir)
	if errors.Is(err, errDamaged) || err == nil && seq < s.last {
		s.repair()
	}
}

// repair writes the last number again. If that fails, the next number takes its place.
func (s *store) repair() {
	if writeRing(s.dir, s.last) == nil {
		s.repaired(ringFile)
	}
}

// put queues a write. It does not wait.
func (s *store) put(st storeJob) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if st.Voters != nil {
		s.queue = slices.DeleteFunc(s.queue, func(o storeJob) bool { return o.Voters != nil })
	}
	s.queue = append(s.queue, st)
	s.wake.Signal()
}

// run performs writes until close. It combines writes that came meanwhile: only the highest number matters, and it
// never decreases.
func (s *store) run() {
	defer close(s.done)
	defer s.unlock()
	for {
		s.mu.Lock()
		for len(s.queue) == 0 && !s.closed {
			s.wake.Wait()
		}
		batch := s.queue
		s.queue = nil
		s.mu.Unlock()
		if len(batch) == 0 {
			return
		}
		highest := s.last
		for _, st := range batch {
			highest = max(highest, st.RingSeq)
		}
		var err error
		if highest > s.last {
			s.stats.Stores.Add(1)
			if err = writeRing(s.dir, highest); err == nil {
				s.last = highest
				s.stats.StoreError.Store(nil)
			} else {
				s.stats.StoreErrors.Add(1)
				s.stats.StoreError.Store(new(err.Error()))
			}
		}
		for _, st := range batch {
			switch {
			case st.Check:
				s.check()
			case st.Voters != nil:
				s.unwritten = st.Voters
			default:
				s.stored(st.ID, err)
			}
		}
		s.writeVoters()
	}
}

// unlock frees the directory for the next daemon, once the other writers have ended.
func (s *store) unlock() {
	for _, ended := range s.writers {
		<-ended
	}
	_ = s.lock.Close() // the file is empty, so an error loses no data
}

// storeEnd is how long the end of a daemon waits for its last write. A blocked disk must not delay the end of the
// process.
const storeEnd = time.Second

// close finishes the queued writes and ends run, which must have been started. A write that takes longer than storeEnd
// continues without its daemon, and keeps the lock until it ends. The same holds for the other writers.
func (s *store) close(writers ...<-chan struct{}) {
	s.mu.Lock()
	s.writers = writers
	s.queue, s.closed = append(s.queue, storeJob{Check: true}), true
	s.wake.Signal()
	s.mu.Unlock()
	select {
	case <-s.done:
	case <-time.After(storeEnd + s.slack):
	}
}
