// SPDX-License-Identifier: Apache-2.0

package health

// A ring is as slow as its worst link. With a member that loses half of its datagrams, it hardly delivers and hardly
// recovers, although each timer sees a packet just in time. Two sums judge a link. Each missing packet raises them, and
// each received packet lowers them. Only the first misses of a gap count, so that a single burst decides nothing.

const (
	// The sum for a failed link grows when the loss exceeds 40 %.
	failedMiss   = 3
	failedHit    = 2
	failedMisses = 4
	failedSum    = 24

	// The sum for a poor link grows when the loss exceeds 18 %. At 10 %, it stays below poorSum for 99 % of the time.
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
	failed, poor int // the sums
	run          int // packets since the last gap, up to soundRun
	hasFailed    bool
}

// Note records a received packet, and the number of packets that are missing before it. For a reordered packet, that
// number is -1, because an earlier call has counted it as missing.
func (l *Link) Note(missing int) {
	l.failed = min(max(l.failed+min(missing, failedMisses)*failedMiss-failedHit, 0), failedSum)
	l.poor = min(max(l.poor+min(missing, poorMisses)*poorMiss-poorHit, 0), maxPoorSum)
	l.run = min(l.run+1, soundRun)
	if missing > 0 {
		l.run = 0
	}
	l.hasFailed = l.hasFailed || l.failed == failedSum
	if l.run == soundRun {
		l.hasFailed = false
		l.poor = min(l.poor, poorSum-1)
	}
}

// HasFailed reports whether the link loses so much that no ring should use it.
func (l *Link) HasFailed() bool { return l.hasFailed }

// IsPoor reports whether the link loses clearly more than 10 %.
func (l *Link) IsPoor() bool { return l.hasFailed || l.poor >= poorSum }
