// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"time"

	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
)

// A KEEP shares the connection with the updates. So while a space needs its session, it sends only as many bytes as the
// daemon answers in a small part of the lease. Further operations wait in the space, where a KEEP can pass them.

const (
	// minWindow is less than a daemon of any release reads ahead.
	minWindow = 192 << 10
	// windowParts divides the lease. The answer to an operation should take at most one such part.
	windowParts = 6
)

// window limits the bytes that were sent and not confirmed. It times one operation after the other.
type window struct {
	bytes int // in flight
	limit int // for bytes; a limit below minWindow has no effect

	timed   uint64 // number of the operation that is being timed; zero: none
	timedAt time.Time
	ahead   int // bytes in flight when that operation was sent

	pace pace // of the last timed operation
}

// isFull reports whether the next operation must wait. So the last one can exceed the limit.
func (w *window) isFull() bool { return w.bytes >= max(w.limit, minWindow) }

// add counts an operation that has got its number.
func (w *window) add(op *operation) {
	op.counted = op.size()
	w.bytes += op.counted
	if w.timed == 0 && w.isFull() {
		w.timed = op.number
		w.timedAt = time.Now()
		w.ahead = w.bytes
	}
}

// confirm removes an operation, and adapts the limit to the throughput. The limit at most doubles. lease is zero if the
// daemon has not named it.
func (w *window) confirm(op *operation, lease time.Duration) {
	w.bytes -= op.counted
	if op.number != w.timed {
		return
	}
	w.pace = measurePace(w.ahead, time.Since(w.timedAt))
	target := cmp.Or(lease, update.MinLease) / windowParts
	took := max(time.Since(w.timedAt), target/2)
	w.limit = int(min(int64(w.ahead)*int64(target)/int64(took), frame.NativeKeepWindow))
	w.timed = 0
}

// maySend reports whether a further operation can leave. The caller holds the lock.
func (s *Space) maySend() bool {
	delaysKeepalive := s.window.isFull() && s.needsSession() && !s.closed
	return len(s.sent) < maxSent && !delaysKeepalive && (!s.scout.isOut || s.closed)
}
