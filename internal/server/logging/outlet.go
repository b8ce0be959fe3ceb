// SPDX-License-Identifier: Apache-2.0

package logging

import (
	"bytes"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// patience is how long a caller waits until its line is written. After that the log is stuck, and callers do not
	// wait.
	patience = 100 * time.Millisecond
	// farewell is how long the last lines may take when a log is closed.
	farewell = time.Second
	// pendingBytes of lines wait for a log that is stuck. Further lines are lost and counted.
	pendingBytes = 1 << 20
)

// outlet writes lines to a file or to standard error. A reader that hangs, such as a log collector, does not block the
// daemon: lines wait in memory, and past pendingBytes they are dropped. The next line that is written says how many.
type outlet struct {
	w      io.Writer
	notice func(lost int) []byte // the line that says so
	total  *atomic.Uint64        // of lost lines, of all outlets of a log

	mu      sync.Mutex
	pending [][]byte
	size    int // bytes of pending
	lost    int
	stuck   bool
	empty   chan struct{} // closed once all lines are written; nil: they are
}

func (o *outlet) setNotice(f func(lost int) []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.notice = f
}

// Write takes one line. It never fails: a log that does not work has no place to report that.
func (o *outlet) Write(line []byte) (int, error) {
	o.mu.Lock()
	if o.size+len(line) > pendingBytes {
		o.lost++
		o.total.Add(1)
		o.mu.Unlock()
		return len(line), nil
	}
	o.pending, o.size = append(o.pending, bytes.Clone(line)), o.size+len(line)
	if o.empty == nil {
		o.empty = make(chan struct{})
		go o.drain()
	}
	stuck := o.stuck
	o.mu.Unlock()
	if !stuck {
		o.flush(patience)
	}
	return len(line), nil
}

// flush waits until all lines are written, at most for limit, and reports whether they are.
func (o *outlet) flush(limit time.Duration) bool {
	o.mu.Lock()
	empty := o.empty
	o.mu.Unlock()
	if empty == nil {
		return true
	}
	select {
	case <-empty:
		return true
	case <-time.After(limit):
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stuck = o.empty != nil
	return !o.stuck
}

// drain writes lines until there are none.
func (o *outlet) drain() {
	for {
		o.mu.Lock()
		var line []byte
		switch {
		case len(o.pending) > 0:
			line = o.pending[0]
			o.pending, o.size = o.pending[1:], o.size-len(line)
		case o.lost > 0:
			line = o.notice(o.lost)
			o.lost = 0
		default:
			close(o.empty)
			o.pending, o.empty, o.stuck = nil, nil, false
			o.mu.Unlock()
			return
		}
		o.mu.Unlock()
		_, _ = o.w.Write(line)
	}
}
