// SPDX-License-Identifier: Apache-2.0

package seal

// windowSize is how far a datagram may be below the highest counter of its sender and still be accepted. It exceeds a
// sender's packets under way in two rounds of the largest windows. If a network reorders packets by more, it delays
// them by more than a token.
const windowSize = 8192

// window records the accepted counters of one sender. The zero value has accepted only 0, which no sender uses.
type window struct {
	high uint64 // the highest accepted
	// floor and all counters below are never accepted: they were sent before the sender's proof.
	floor uint64
	bits  [windowSize / 64]uint64 // of the counters above high-windowSize, each at its place modulo windowSize
}

// isNew reports whether a counter may be accepted.
func (w *window) isNew(n uint64) bool {
	switch {
	case n > w.high:
		return true
	case n <= w.floor || w.high-n >= windowSize:
		return false
	}
	return w.bits[n/64%(windowSize/64)]&(1<<(n%64)) == 0
}

// take records a new counter.
func (w *window) take(n uint64) {
	if n > w.high {
		if n-w.high >= windowSize {
			w.bits = [windowSize / 64]uint64{}
		} else {
			for i := w.high + 1; i < n; i++ { // usually none: skipped counters may still come
				w.bits[i/64%(windowSize/64)] &^= 1 << (i % 64)
			}
		}
		w.high = n
	}
	w.bits[n/64%(windowSize/64)] |= 1 << (n % 64)
}
