// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"fmt"
	"math"
	"sync/atomic"
	"syscall"
	"time"

	"evensong/internal/proto/persist"
	"evensong/internal/server/wal"
	"evensong/internal/shared/errno"
)

// The reserve is a file that only takes space. If other programs fill the disk, the daemon shortens it bit by bit, so
// that it can still write deletes and the leases of locks.

const (
	// RefillPause is the time between two calls of Refill.
	RefillPause = time.Second
	// reserveSlacks is the size of the reserve on a large disk: 4 MiB.
	reserveSlacks = 64
	// marginSlacks bounds the margin, which is a sixteenth of a larger disk: 128 MiB.
	marginSlacks = 2 << 10
	// measurePause is the least time between two measurements by writes, while there is plenty of space.
	measurePause = 10 * time.Millisecond
	// unknownSpace is the free space of a disk that does not tell it.
	unknownSpace = math.MaxInt64 / 4
)

// space knows the free space of a volume, and keeps its reserve.
type space struct {
	volume Volume
	log    *wal.Log
	slack  int64

	// As in persist.Space.
	free, files, margin atomic.Int64
	starved             atomic.Bool

	busy     chan struct{} // full during a write; a mutex would stop the virtual clock of a test with a hung disk
	reserve  int64         // size of the file
	wanted   int64         // its full size
	measured time.Duration // by a write
}

func (s *space) open(volume Volume, log *wal.Log, slack int64) {
	s.busy = make(chan struct{}, 1)
	s.volume = volume
	s.log = log
	s.slack = slack
	s.measure()
	s.reserve = volume.Reserve()
}

// Space returns the last measurement. It may run beside all other methods.
func (w *Writer) Space() persist.Space { return w.space.last() }

func (s *space) last() persist.Space {
	return persist.Space{
		Free: s.free.Load(), Files: s.files.Load(), Margin: s.margin.Load(), Starved: s.starved.Load(), Slack: s.slack,
	}
}

// IsFull reports whether a write has failed for lack of space.
func IsFull(err error) bool { return errno.Is(err, syscall.ENOSPC) || errno.Is(err, syscall.EDQUOT) }

// Spare returns the bytes that a temporary file in a directory may still take. The rest is twice the margin below which
// the daemon refuses updates.
func Spare(dir string) int64 {
	free, size := diskSpace(dir)
	if size <= 0 {
		return unknownSpace
	}
	return free - 2*marginOf(size, persist.Slack)
}

// marginOf returns the margin on a disk of a size.
func marginOf(size, slack int64) int64 {
	return max(min(reserveSlacks*slack, size/8), min(size/16, marginSlacks*slack))
}

func (s *space) measure() {
	free, size := s.volume.Space()
	if size <= 0 {
		free = unknownSpace
		size = unknownSpace
	}
	s.wanted = min(reserveSlacks*s.slack, size/8)
	s.margin.Store(marginOf(size, s.slack))
	s.files.Store(int64(s.log.Bytes()))
	s.free.Store(free)
}

// use calls a function that writes so many bytes, and gives it a part of the reserve if it needs one. It refuses a
// write that cannot succeed, which would take the last space of the disk for nothing.
func (s *space) use(now time.Duration, bytes int64, write func() error) error {
	s.busy <- struct{}{}
	defer func() { <-s.busy }()
	before := s.last()
	if !before.Holds(bytes) {
		s.measure()
		before = s.last()
	}
	if bytes > before.Free+s.reserve {
		return fmt.Errorf("write %d bytes of replicated data: %w", bytes, syscall.ENOSPC)
	}
	if !before.Holds(bytes) {
		s.release(bytes + s.slack - before.Free)
	}
	err := write()
	if err != nil && IsFull(err) { // a quota, or another program was faster
		released := s.release(bytes + s.wanted/4)
		if released {
			err = write()
		}
	}
	if before.Free < before.Plenty() || now-s.measured > measurePause {
		s.measured = now
		s.measure()
	}
	return err
}

// release gives up bytes of the reserve, and reports whether there were any.
func (s *space) release(bytes int64) bool {
	s.starved.Store(true)
	if s.reserve == 0 {
		return false
	}
	rest := max(s.reserve-bytes, 0)
	err := s.volume.SetReserve(rest)
	if err == nil {
		s.reserve = rest
	}
	return err == nil
}

// Refill measures the disk, and makes the reserve whole if there is room. It reports whether package persist needs the
// measurement: an idle daemon with much space stays asleep. It may run beside all other methods.
func (w *Writer) Refill() (matters bool) {
	s := &w.space
	s.busy <- struct{}{}
	defer func() { <-s.busy }()
	before := s.last()
	s.refill()
	return isScarce(before) || isScarce(s.last())
}

// isScarce reports whether the decisions of package persist can depend on the exact free space.
func isScarce(s persist.Space) bool { return s.Starved || s.Free < 2*s.Files+s.Plenty() }

func (s *space) refill() {
	s.measure()
	s.reserve = s.volume.Reserve()
	lacks := s.wanted - s.reserve
	if lacks <= 0 || lacks+s.wanted > s.free.Load() {
		s.starved.Store(lacks > 0)
		return
	}
	err := s.volume.SetReserve(s.wanted)
	if err == nil {
		s.reserve = s.wanted
	}
	s.starved.Store(IsFull(err)) // after other errors, the daemon works without a reserve
	s.measure()
}
