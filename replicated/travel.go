// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"time"
)

// A large update needs time to reach the other daemons, and a ping waits behind it. So the timers of the clock allow
// for the travel time of the oldest operation. Each answer restarts them for the next one.

const (
	// assumedPace is the time for a MiB until the space has measured it.
	assumedPace = pace(2 * time.Second)
	// slowestPace bounds a measurement, because it can include a pause of the ring.
	slowestPace = pace(8 * time.Second)
	// travelMargin multiplies the expected time, because other senders share the link.
	travelMargin = 2
)

// pace is the time for a MiB of updates, from sending to the answer. Zero means that there is no measurement.
type pace time.Duration

func measurePace(bytes int, took time.Duration) pace {
	return min(max(pace(took)/pace(max(bytes>>10, 1))<<10, 1), slowestPace)
}

// doubted returns the pace, or the assumed one if that is slower.
func (p pace) doubted() pace { return max(p, assumedPace) }

// ticks returns how long the timers wait for so many bytes.
func (p pace) ticks(bytes int) int {
	return int(travelMargin * time.Duration(cmp.Or(p, assumedPace)) * time.Duration(bytes) >> 20 / tickTime)
}

// travelTicks returns the travel time of the oldest operation, which must exist. The caller holds the lock.
func (s *Space) travelTicks() int {
	oldest := s.sent[0]
	if oldest.sends > 1 { // the link may have become slow
		return s.window.pace.doubted().ticks(oldest.counted)
	}
	return s.window.pace.ticks(oldest.counted)
}

// isTraveling reports whether the oldest operation may still be on its way. Retransmissions do not count, so that
// each call ends.
func (s *Space) isTraveling() bool {
	return s.commits && len(s.sent) > 0 && s.tick-max(s.sent[0].since, s.updatedAt) < s.travelTicks()
}

// isOverdue reports whether the oldest operation needs a retransmission.
func (s *Space) isOverdue(oldest *operation) bool {
	if travel := s.travelTicks(); travel > 0 {
		return s.tick-max(oldest.sentAt, s.updatedAt) >= travel+probeTicks
	}
	return s.tick-oldest.since >= probeTicks
}

// pingDelay returns by how many ticks the limits of silence grow. While a lease holds, the search begins after half of
// it at most. The last KEEP is older than the silence, so about a third of the lease remains for a move.
func (s *Space) pingDelay() int {
	if len(s.sent) == 0 {
		return 0
	}
	ticks := s.window.pace.ticks(s.sent[0].counted)
	if s.needsSession() && time.Now().Before(s.keepalive.until) {
		ticks = min(ticks, int(s.keepalive.lease/2/tickTime))
	}
	return max(ticks-unresponsiveTicks, 0)
}
