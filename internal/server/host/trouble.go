// SPDX-License-Identifier: Apache-2.0

package host

import "time"

const (
	// troubleCalm is how long the counter must be unchanged before a trouble is over.
	troubleCalm = 10 * time.Second
	// troubleMost bounds that time, which doubles if a trouble returns within troubleSoon. So an unstable network does
	// not fill the log.
	troubleMost = time.Hour
	troubleSoon = 10 * time.Minute
)

// trouble is a fault that a counter shows, such as a network that is down. The log has one line when it begins and one
// when it ends.
type trouble struct {
	count, works uint64 // at the last check
	on           bool
	begun        time.Duration // of this trouble, or of the last one
	last         time.Duration // when the counter has grown
	before       uint64        // the counter when it began
	calm         time.Duration // zero: troubleCalm
}

// look takes the counter of the trouble and one that grows while all is well, and reports a beginning or an end. A
// trouble does not end before works has grown.
func (t *trouble) look(now time.Duration, count, works uint64) (begins, ends bool) {
	if count != t.count {
		if !t.on {
			if t.calm = max(t.calm, troubleCalm); t.last > 0 && now-t.last < max(troubleSoon, 4*t.calm) {
				t.calm = min(2*t.calm, troubleMost)
			} else {
				t.calm = troubleCalm
			}
			t.on, begins, t.begun, t.before = true, true, now, t.count
		}
		t.count, t.last, t.works = count, now, works
		return begins, false
	}
	if t.on && works != t.works && now-t.last >= t.calm {
		t.on = false
		return false, true
	}
	return false, false
}

// size is the increase of the counter in the trouble, and span its duration.
func (t *trouble) size() uint64        { return t.count - t.before }
func (t *trouble) span() time.Duration { return t.last - t.begun }
