// SPDX-License-Identifier: Apache-2.0

package snapstream

import (
	"cmp"
	"time"
)

// TCP fills the queue of a narrow link until it drops packets, and the token waits in the same queue. So the donor
// keeps only so many bytes in flight that the round trip exceeds its minimum by targetDelay. That needs no setting, and
// yields to other traffic (compare LEDBAT, RFC 6817).
//
// A busy processor or disk at either end also lengthens round trips, and a smaller window does not cure that. So the
// window does not shrink below the bytes that the path has recently carried within targetDelay.

const (
	// targetDelay is the queuing delay that a transfer may add. A roll call needs an answer within 30 ms.
	targetDelay = 10 * time.Millisecond

	minWindowBytes = 8 << 10
	maxWindowBytes = 16 << 20
	// A chunk occupies the link for about chunkTime, because a longer burst would look like a queue.
	chunkTime     = 2 * time.Millisecond
	minChunkBytes = 1 << 10
	maxChunkBytes = 256 << 10
	// maxChunks in flight fill the window, whatever their size.
	maxChunks = 256

	// floorTime is how long the floor of a window lasts before it halves, because the path may have become slower.
	floorTime = 2 * time.Second

	// minPause is the shortest pause between chunks, because timers are coarse. Shorter ones add up.
	minPause = time.Millisecond
)

// A window limits the bytes that the receiver has not acknowledged. It is pure: times count from the transfer's start.
type window struct {
	limit    int
	flying   []flight // oldest first
	inFlight int      // their bytes
	nextSend time.Duration

	baseTrip time.Duration // the shortest round trip; zero: there is none yet

	// The limit changes once in a round, which ends with the acknowledgment of a chunk that was sent in it.
	roundBegan time.Duration
	roundTrip  time.Duration // the shortest one among the chunks acknowledged in this round; zero: none
	wasNeeded  bool          // the sender has used half of the limit in this round

	// A span lasts targetDelay. It counts the bytes that are both sent and acknowledged in it.
	spanBegan time.Duration
	spanBytes int
	floor     int // the most bytes of a recent span
	floorAt   time.Duration
}

type flight struct {
	sentAt time.Duration
	bytes  int
}

func newWindow() window { return window{limit: minWindowBytes} }

func (w *window) chunkBytes() int {
	chunks := min(max(int(w.baseTrip/chunkTime), 8), maxChunks/2) // in a window
	return min(max(w.limit/chunks, minChunkBytes), maxChunkBytes)
}

func (w *window) isEmpty() bool { return len(w.flying) == 0 }
func (w *window) isFull() bool  { return w.inFlight >= w.limit || len(w.flying) >= maxChunks }

// pause returns how long the next chunk must wait. Without a pace, a whole window would leave at once after a stall.
func (w *window) pause(now time.Duration) time.Duration {
	if w.nextSend-now < minPause {
		return 0
	}
	return w.nextSend - now
}

func (w *window) sent(now time.Duration, bytes int) {
	w.flying = append(w.flying, flight{now, bytes})
	w.inFlight += bytes
	w.wasNeeded = w.wasNeeded || 2*w.inFlight >= w.limit
	w.nextSend = max(w.nextSend, now-minPause) + w.baseTrip*time.Duration(bytes)/time.Duration(w.limit)
}

func (w *window) acknowledged(at time.Duration) {
	if w.isEmpty() {
		return
	}
	oldest := w.flying[0]
	w.flying = w.flying[1:]
	w.inFlight -= oldest.bytes
	trip := max(at-oldest.sentAt, 1)
	w.baseTrip = min(cmp.Or(w.baseTrip, trip), trip)
	w.roundTrip = min(cmp.Or(w.roundTrip, trip), trip)
	w.measureFloor(oldest, at)
	if oldest.sentAt >= w.roundBegan {
		w.adjust()
		w.roundBegan, w.roundTrip = at, 0
		w.wasNeeded = false
	}
}

func (w *window) measureFloor(f flight, at time.Duration) {
	if at-w.spanBegan > targetDelay {
		w.spanBegan, w.spanBytes = f.sentAt, 0
	}
	if at-w.spanBegan <= targetDelay {
		w.spanBytes += f.bytes
	}
	if w.spanBytes >= w.floor || at-w.floorAt > floorTime {
		w.floor, w.floorAt = max(w.spanBytes, w.floor/2), at
	}
}

// adjust scales the limit by the ratio of the wanted round trip to the measured one.
func (w *window) adjust() {
	if w.limit == minWindowBytes && w.roundTrip > w.baseTrip+targetDelay {
		w.baseTrip = w.roundTrip // so few bytes cause no such queue: the path has changed, or other traffic fills it
	}
	factor := min(max(float64(w.baseTrip+targetDelay)/float64(w.roundTrip), 0.5), 2)
	if factor < 1 || w.wasNeeded {
		w.limit = int(float64(w.limit) * factor)
	}
	w.limit = min(max(w.limit, w.floor, minWindowBytes), maxWindowBytes)
}
