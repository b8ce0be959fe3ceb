// SPDX-License-Identifier: Apache-2.0

package budget

import (
	"math"

	"evensong/internal/proto/shares"
)

// The parts leave room for the data in its usual size. But while updates rewrite a full store, the daemon also has the
// old data of its last snapshot. Native clients need memory, too. So the budget follows the measured heap, and gives
// large messages and new streams only the memory that is left below their levels in package shares.
const (
	// While the overhead is below one part in leastStreamShare of its limit, a new stream needs no free memory.
	leastStreamShare = 6
	// While a message waits for free memory, the sweep asks for relief after each reliefRounds. After shortRounds, the
	// message gets an error.
	reliefRounds = 30
	shortRounds  = 500
)

// Measure takes the bytes that the process has in use, directly after a collection of garbage. It returns the part of
// them that is not reserved here.
func (b *Budget) Measure(live int64) (others int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.others = max(live-b.used(), 0)
	b.grantLarge()
	if b.isOverdrawn() {
		b.startSweep()
	}
	return b.others
}

// Short returns a channel that signals a lack of free memory. The receiver should free memory, and call Measure again.
func (b *Budget) Short() <-chan struct{} { return b.short }

func (b *Budget) askRelief() {
	select {
	case b.short <- struct{}{}:
	default:
	}
}

// free returns the bytes that the large part may have for a kind, beside all other uses of the memory.
func (b *Budget) free(kind Kind) int64 {
	if kind == Answer {
		return b.freeBelow(shares.NoAnswers)
	}
	return b.freeBelow(shares.NoEvents)
}

func (b *Budget) freeBelow(level shares.Share) int64 {
	if b.others == 0 {
		return math.MaxInt64
	}
	return max(level.Of(b.memory)-b.others-b.overhead-b.pools[requests].used-b.pools[small].used, 0)
}

// room returns the present size of the large part for a kind.
func (b *Budget) room(kind Kind) int64 { return min(b.most(kind), b.free(kind)) }

// fitsLarge reports whether a message that is not too large fits into the large part beside so many bytes.
func (b *Budget) fitsLarge(h *Hold, used int64) bool {
	if used == 0 {
		return h.bytes <= b.freeBelow(shares.NoMessage)
	}
	return used+h.bytes <= b.room(h.kind)
}

// hasFreeForStream reports whether the process has memory for a further stream.
func (b *Budget) hasFreeForStream(bytes int64) bool {
	if b.overhead < b.mostOverhead/leastStreamShare || b.free(Event) >= bytes {
		return true
	}
	b.askRelief()
	return false
}

// ageLarge counts a round for the large messages that lack free memory, and ends the waits that are too long.
func (b *Budget) ageLarge() {
	p := &b.pools[large]
	isShort := false
	for e := p.waiters.Front(); e != nil; {
		w := e.Value.(*waiter)
		e = e.Next()
		h := w.hold
		isShort = isShort || b.free(h.kind) < min(p.used+h.bytes, b.most(h.kind))
		w.shortRounds++
		if b.fitsLarge(h, 0) {
			w.shortRounds = 0
		}
		if w.shortRounds >= shortRounds {
			p.end(w, &TooLargeError{Bytes: h.bytes, Most: b.freeBelow(shares.NoMessage), Memory: b.memory})
		}
	}
	if isShort && b.rounds%reliefRounds == 0 {
		b.askRelief()
	}
	b.rounds++
}
