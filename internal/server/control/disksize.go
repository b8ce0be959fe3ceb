// SPDX-License-Identifier: Apache-2.0

package control

import (
	"sync"
	"sync/atomic"
	"time"
)

// diskSizeWait is how long a status waits for the size of the files. Many probes give up after 1 s.
const diskSizeWait = 250 * time.Millisecond

// diskSize measures the files of the data. Hung storage can block even the listing of a directory, while the status,
// the metrics and the probes must still answer.
type diskSize struct {
	last atomic.Int64

	mu   sync.Mutex
	done chan struct{} // closed at the end of the running measurement; nil: none runs
}

// get returns the result of measure, or the last one if measure takes too long. One measurement runs at a time.
func (s *diskSize) get(measure func() int64) int64 {
	select {
	case <-s.begin(measure):
	case <-time.After(diskSizeWait):
	}
	return s.last.Load()
}

func (s *diskSize) begin(measure func() int64) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.done == nil {
		s.done = make(chan struct{})
		go func() {
			s.last.Store(measure())
			s.mu.Lock()
			defer s.mu.Unlock()
			close(s.done)
			s.done = nil
		}()
	}
	return s.done
}
