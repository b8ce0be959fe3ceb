// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"evensong/internal/proto/replica"
	"evensong/internal/server/wal"
	"evensong/internal/shared/errno"
)

const (
	// reserveFile of the state directory only takes space. If other programs fill the disk, the daemon shortens it bit
	// by bit, so that it can still write deletes and the leases of locks.
	reserveFile  = "reserve"
	reserveBytes = 4 << 20
	// slackSpace is the space that a write may need beside its entries.
	slackSpace = 64 << 10
	// mostMargin bounds the margin, which is a sixteenth of a larger disk.
	mostMargin = 128 << 20
	// plentySpace is more than the margins and the updates that can wait for a disk. With more free space, a busy
	// daemon measures only after each measurePause.
	plentySpace  = 512 << 20
	measurePause = 10 * time.Millisecond
)

// space knows the free space of the state directory, and keeps its reserve.
type space struct {
	free    atomic.Int64 // without the reserve
	files   atomic.Int64 // size of the log with its snapshot
	margin  atomic.Int64 // for updates that are under way, and those that need no room
	starved atomic.Bool  // the disk has no room for the whole reserve

	path string
	log  *wal.Log
	disk func() (free, size int64)

	mu       sync.Mutex // held during a write
	reserve  int64      // size of the file
	wanted   int64      // its full size
	measured time.Time
}

// unknownSpace is the free space of a disk that does not tell it.
const unknownSpace = math.MaxInt64 / 4

func newSpace(state string, files wal.Dir, log *wal.Log) *space {
	s := &space{path: filepath.Join(state, reserveFile), log: log, disk: func() (int64, int64) { return diskSpace(state) }}
	if simulated, ok := files.(interface{ Space() (free, size int64) }); ok {
		s.disk = simulated.Space
	}
	s.measure()
	s.reserve = sizeOfFile(s.path)
	return s
}

func sizeOfFile(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

// isFull reports whether a write has failed for lack of space.
func isFull(err error) bool { return errno.Is(err, syscall.ENOSPC) || errno.Is(err, syscall.EDQUOT) }

func (s *space) measure() {
	free, size := s.disk()
	if size <= 0 {
		free, size = unknownSpace, unknownSpace
	}
	s.wanted, s.measured = min(reserveBytes, size/8), time.Now()
	s.margin.Store(max(s.wanted, min(size/16, mostMargin)))
	s.files.Store(int64(s.log.Bytes()))
	s.free.Store(free)
}

// holds reports whether the disk has room for so many bytes, beside the reserve.
func (s *space) holds(bytes int) bool { return int64(bytes)+slackSpace <= s.free.Load() }

// sizeOf returns the space that a change needs. While there is plenty, it leaves out the entries.
func (s *space) sizeOf(c *replica.Change) (bytes int) {
	if c.Snapshot != nil {
		bytes = c.Snapshot.Length
	}
	if s.free.Load() < int64(bytes)+plentySpace {
		for e := range c.Entries {
			bytes += 4 + len(e)
		}
	}
	return bytes
}

// use calls a function that writes so many bytes, and gives it a part of the reserve if it needs one. It refuses a
// write that cannot succeed, which would take the last space of the disk for nothing.
func (s *space) use(bytes int, write func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.holds(bytes) {
		s.measure()
	}
	if lacks := int64(bytes) + slackSpace - s.free.Load(); lacks > 0 {
		if int64(bytes) > s.free.Load()+s.reserve {
			return fmt.Errorf("write %d bytes of replicated data: %w", bytes, syscall.ENOSPC)
		}
		s.release(lacks)
	}
	err := write()
	if isFull(err) && s.release(int64(bytes)+s.wanted/4) { // a quota, or another program was faster
		err = write()
	}
	if s.free.Load() < plentySpace || time.Since(s.measured) > measurePause {
		s.measure()
	}
	return err
}

// release gives up bytes of the reserve, and reports whether there were any.
func (s *space) release(bytes int64) bool {
	s.starved.Store(true)
	rest := max(s.reserve-bytes, 0)
	if s.reserve == 0 || os.Truncate(s.path, rest) != nil {
		return false
	}
	s.reserve = rest
	return true
}

// refill measures the disk, and makes the reserve whole if there is room.
func (s *space) refill() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measure()
	s.reserve = sizeOfFile(s.path)
	lacks := s.wanted - s.reserve
	if lacks <= 0 || lacks+s.wanted > s.free.Load() {
		s.starved.Store(lacks > 0)
		return
	}
	f, err := os.OpenFile(s.path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err == nil {
		if err = allocate(f, s.reserve, s.wanted); err == nil {
			s.reserve = s.wanted
		}
		err = errors.Join(err, f.Truncate(s.reserve), f.Close())
	}
	s.starved.Store(isFull(err)) // after other errors, the daemon works without a reserve
	s.measure()
}

// fillFile makes a file of size bytes from one that has fewer.
func fillFile(f *os.File, has, size int64) error {
	_, err := f.WriteAt(make([]byte, size-has), has)
	return err
}
