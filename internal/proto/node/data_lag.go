// SPDX-License-Identifier: Apache-2.0

package node

import (
	"time"

	"evensong/internal/proto/update"
)

const (
	// mostLag is how long the state may lack a committed update before the daemon is not ready.
	mostLag = 5 * time.Second
	// markTime separates two marks, and mostMarks bounds their number. At that bound, the last mark takes all further
	// updates.
	markTime  = mostLag / 10
	mostMarks = 64
)

// lag tells for how long the state has lacked committed updates. It has marks in the log, the oldest first.
type lag struct{ marks []lagMark }

// A lagMark stands for the updates before a position. at is the time when the first of them committed.
type lagMark struct {
	end update.Position
	at  time.Duration
}

// follow takes the positions of the log and of the state.
func (l *lag) follow(now time.Duration, committed, applied update.Position) {
	hasOtherLog := len(l.marks) > 0 && l.marks[len(l.marks)-1].end > committed
	if applied >= committed || hasOtherLog {
		l.marks = l.marks[:0]
		return
	}
	for len(l.marks) > 0 && l.marks[0].end <= applied {
		l.marks = append(l.marks[:0], l.marks[1:]...)
	}
	last := len(l.marks) - 1
	if last >= 0 && (now-l.marks[last].at < markTime || len(l.marks) == mostMarks) {
		l.marks[last].end = committed
	} else if last < 0 || l.marks[last].end < committed {
		l.marks = append(l.marks, lagMark{committed, now})
	}
}

// isTooLong reports whether the state has been behind for mostLag.
func (l *lag) isTooLong(now time.Duration) bool {
	return len(l.marks) > 0 && now-l.marks[0].at >= mostLag
}
