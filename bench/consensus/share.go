// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A share holds a member's callers back while it has served more requests than the others. Without that, Raft's leader
// would serve nearly all reads, as if no load balancer sent requests to its followers.
type share struct {
	all      []counter // completed requests of each member
	done     *counter  // this member's
	callers  int64
	hasEnded atomic.Bool

	limit   atomic.Int64 // of done
	waiting sync.Mutex   // one caller watches the other members, and the rest queue behind it
}

func newShare(all []counter, me, callers int) *share {
	return &share{all: all, done: &all[me], callers: int64(callers)}
}

// awaitTurn returns true when a caller may send a request, and false when the load has ended.
func (s *share) awaitTurn() bool {
	if s.done.Load() >= s.limit.Load() {
		s.waiting.Lock()
		for s.isAhead() && !s.hasEnded.Load() {
			time.Sleep(time.Millisecond)
		}
		s.waiting.Unlock()
	}
	return !s.hasEnded.Load()
}

// isAhead renews the limit. It allows a lead of a tenth, because members complete their requests in bursts.
func (s *share) isAhead() bool {
	done := s.done.Load()
	slowest := done
	for i := range s.all {
		slowest = min(slowest, s.all[i].Load())
	}
	s.limit.Store(slowest + slowest/10 + s.callers)
	return done >= s.limit.Load()
}

const counterBytes = int(unsafe.Sizeof(counter{}))

// mapCounters returns the counters in a file that all members share. They stay mapped until the program ends.
func mapCounters(path string) ([]counter, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	b, err := unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, err
	}
	return unsafe.Slice((*counter)(unsafe.Pointer(&b[0])), len(b)/counterBytes), nil
}
