// SPDX-License-Identifier: Apache-2.0

package health

// A ring is as slow as its worst link. With a member that loses half of its datagrams, it hardly delivers and hardly
// recovers, although each timer sees a packet just in time. Two sums of missing and arrived packets judge a link. Only
// the first misses of a gap count, so that a single burst decides nothing.

const (
	// The sum for a failed link grows above a loss of 40 %.
	badMiss   = 3
	badHit    = 2
	badMisses = 4
	badSum    = 24

	// The sum for a poor link grows above 18 %. At 10 %, it stays below poorSum for 99 % of the time.
	poorMiss   = 9
	poorHit    = 2
	poorMisses = 3
	poorSum    = 45
	maxPoorSum = 72

	// soundRun packets without a gap make a link sound again.
	soundRun = 8
)

// Link estimates the loss on the link from one daemon. The zero Link loses nothing.
type Link struct {
	bad, poor int // the sums
	run       int // packets since the last gap, up to soundRun
	hasFailed bool
}

// Note takes a packet, and the number of packets that are missing before it. For a packet that a later one has
// overtaken, that is -1: it has counted as missing.
func (l *Link) Note(missing int) {
	l.bad = min(max(l.bad+min(missing, badMisses)*badMiss-badHit, 0), badSum)
	l.poor = min(max(l.poor+min(missing, poorMisses)*poorMiss-poorHit, 0), maxPoorSum)
	l.run = min(l.run+1, soundRun)
	if missing > 0 {
		l.run = 0
	}
	l.hasFailed = l.hasFailed || l.bad == badSum
	if l.run == soundRun {
		l.hasFailed = false
		l.poor = min(l.poor, poorSum-1)
	}
}

// HasFailed reports whether the link loses so much that no ring should use it.
func (l *Link) HasFailed() bool { return l.hasFailed }

// IsPoor reports whether the link loses clearly more than 10 %.
func (l *Link) IsPoor() bool { return l.hasFailed || l.poor >= poorSum }
