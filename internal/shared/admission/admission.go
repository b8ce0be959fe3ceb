// SPDX-License-Identifier: Apache-2.0

// Package admission lets calls with a deadline enter the ring only while they can still get their answer. Otherwise an
// overloaded ring would work for callers that have gone. docs/protocol/overload.md has the rules.
package admission

import (
	"container/heap"
	"math"
	"slices"
	"time"
)

const (
	// usedShare is the part of a call's time that its predicted latency may take.
	usedShare = 0.8
	// shortShare is the part of a call's time that a queue in the ring may take. The calls in flight then still get
	// their answers if the throughput falls to a sixth, as during the catch-up of a daemon.
	shortShare = 0.125
	// The queue may always take fullTrips times the latency without it, which keeps the ring busy.
	fullTrips = 4
	// The queue may always take shortQueue, so that the usual changes of the latency hold no call back.
	shortQueue = 400 * time.Millisecond
	// When calls have had to wait for heldTrips round trips, the gate shortens a long queue even without overload.
	heldTrips = 4
	// A call may spend round trips on a growing window if each takes at most this part of its time.
	nearShare = 16
	// baseTime is how long the shortest latency counts as that of the path.
	baseTime = time.Minute
	// startBytes may be in flight while answers are quick.
	startBytes = 64 << 10
	// resetBytes may be in flight after a change of the ring, until the first answer.
	resetBytes = 512 << 10
	// maxCounted is the most that one call counts, so that one large update does not look like overload.
	maxCounted = 64 << 10
)

// A Call is an update with a deadline, a timeout, or both. Set the exported fields before [Gate.Add].
type Call[T any] struct {
	Owner    T
	Bytes    int
	Deadline time.Time     // of the caller; zero: none
	Timeout  time.Duration // after which the daemon gives up a call that was sent; zero: never

	queue   *queue[T] // nil: the call does not wait
	rank    int64     // the lowest comes first in the queue
	place   int
	addedAt time.Time
	sentAt  time.Time
	ahead   int // the bytes in flight when it was sent, including its own; zero: it is not in flight
}

func (c *Call[T]) counted() int { return min(max(c.Bytes, 1), maxCounted) }

// untilDeadline returns how long the caller still waits.
func (c *Call[T]) untilDeadline(now time.Time) time.Duration {
	if c.Deadline.IsZero() {
		return math.MaxInt64
	}
	return c.Deadline.Sub(now)
}

// timeFrom returns the time of a call that is sent at a moment: the shortest of the timers that can end it.
func (c *Call[T]) timeFrom(sent time.Time) time.Duration {
	if c.Timeout == 0 {
		return c.untilDeadline(sent)
	}
	return min(c.untilDeadline(sent), c.Timeout)
}

// A Gate tracks the calls that wait or are in flight. It predicts the latency of a call from the last answer, in
// proportion to the bytes in flight. The zero value is ready. Methods must not be called concurrently.
type Gate[T any] struct {
	fresh  queue[T] // in the order of their arrival
	passed queue[T] // calls that had too little time, with the latest deadline first
	added  int64
	bytes  int // in flight
	demand int // the bytes that wait or are in flight

	floor     time.Duration // the latency that fewer bytes in flight would not shorten; unlike base, it follows other load
	reference sample        // an earlier answer, to compare with one that has half as many bytes ahead

	base      time.Duration // the latency without a queue
	baseAt    time.Time
	longSince time.Time // since then, all answers have taken more than twice base; zero: the last one has not
	last      sample
	slowUntil time.Time // until then startBytes does not apply, because a recent answer was slow
	refusedAt time.Time // when a call last had to wait
	freeAt    time.Time // the time of the last answer to a call that kept no other call waiting

	heardAt time.Time     // when the last answer came, or when a call was sent after an idle time
	gap     time.Duration // the longest recent time without an answer
	gapEnd  time.Time
}

// A sample describes an answer.
type sample struct {
	took     time.Duration
	ahead    int  // zero: there is no sample
	hasQueue bool // the bytes in flight explain the latency, and not the path or a pause
}

// Add queues a call. Call Next afterwards.
func (g *Gate[T]) Add(now time.Time, c *Call[T]) {
	c.addedAt = now
	g.added++
	g.demand += c.counted()
	g.fresh.add(c, g.added)
}

// Len returns the number of calls that wait.
func (g *Gate[T]) Len() int { return len(g.fresh) + len(g.passed) }

// Waiting returns the owners of the calls that wait.
func (g *Gate[T]) Waiting() (owners []T) {
	for _, c := range slices.Concat(g.passed, g.fresh) {
		owners = append(owners, c.Owner)
	}
	return owners
}

// Next returns a call that is in flight from now on, or nil. It passes over calls whose deadline is too near. It
// returns one of these if it fits again, or if isLast says that the caller has no further calls to add. A call for
// which only the timeout is too short keeps its place, because that timer has not begun.
func (g *Gate[T]) Next(now time.Time, isLast bool) *Call[T] {
	for len(g.fresh) > 0 && g.isLate(now, g.fresh[0]) {
		c := heap.Pop(&g.fresh).(*Call[T])
		g.passed.add(c, -c.Deadline.UnixMicro())
	}
	q := &g.fresh
	fitsAgain := len(g.passed) > 0 && g.isBounded(now, g.passed[0]) && g.hasTime(now, g.passed[0])
	if fitsAgain || (len(*q) == 0 && isLast) {
		q = &g.passed
	}
	if len(*q) == 0 {
		return nil
	}
	c := (*q)[0]
	if !g.hasTime(now, c) || (g.isBounded(now, c) && g.bytes >= g.window(now)) {
		g.refusedAt = now
		return nil
	}
	heap.Pop(q)
	if g.bytes == 0 {
		g.heardAt = now
	}
	g.bytes += c.counted()
	c.sentAt, c.ahead = now, g.bytes
	return c
}

// window returns the bytes that may be in flight. They at most double with each answer, because one answer can be
// lucky.
func (g *Gate[T]) window(now time.Time) int {
	if now.Before(g.slowUntil) {
		return 2 * g.last.ahead
	}
	return max(2*g.last.ahead, startBytes)
}

// isBounded reports whether the last answer limits the bytes before a call. On a long path without a queue it does not,
// because the call cannot afford the round trips in which the limit would double.
func (g *Gate[T]) isBounded(now time.Time, c *Call[T]) bool {
	s := g.last
	return g.bytes > 0 && (s.hasQueue || s.took < c.timeFrom(now)/nearShare)
}

// hasTime reports whether a call would probably get its answer before a timer ends it, and behind a short queue.
// Without overload, a long queue at first only stops growing, because the path or another load may cause its latency.
// If that keeps calls waiting, the queue shrinks too, so that measureFloor finds the cause.
func (g *Gate[T]) hasTime(now time.Time, c *Call[T]) bool {
	left, whole := c.timeFrom(now), c.timeFrom(c.addedAt)
	switch {
	case g.isOverloaded(whole):
		return g.fits(now, c, left, g.shortFor(left))
	case g.bytes+c.counted() > g.last.ahead || g.heardAt.Sub(g.freeAt) > heldTrips*g.last.took:
		// The time that is left would give the smallest window to the gate whose calls wait longest.
		return g.fits(now, c, left, g.shortFor(whole))
	default:
		return g.fits(now, c, left, math.MaxInt64)
	}
}

// isLate reports whether the deadline of a call is too near. Without overload, a call needs no reserve, because passing
// it over could fail it needlessly.
func (g *Gate[T]) isLate(now time.Time, c *Call[T]) bool {
	left, short := c.untilDeadline(now), time.Duration(math.MaxInt64)
	if g.isOverloaded(c.untilDeadline(c.addedAt)) {
		short = g.shortFor(left)
	}
	return !g.fits(now, c, left, short)
}

// shortFor returns the latency of a short queue for a call that has this time.
func (g *Gate[T]) shortFor(within time.Duration) time.Duration {
	return max(time.Duration(shortShare*float64(within)), shortQueue, fullTrips*g.floor)
}

// isOverloaded reports whether the ring needs more than a time for all calls that wait or are in flight.
func (g *Gate[T]) isOverloaded(within time.Duration) bool {
	return g.last.ahead > 0 && g.predict(g.demand) > float64(within)
}

// fits reports whether a call would probably get its answer within a time, behind a queue of at most short.
func (g *Gate[T]) fits(now time.Time, c *Call[T], within, short time.Duration) bool {
	if g.last.ahead == 0 || !g.isBounded(now, c) {
		return true
	}
	predicted := g.predict(g.bytes + c.counted())
	// A short queue may always grow by one call. Otherwise a latency just below the bound would hold the window.
	isShort := predicted <= float64(short) || (g.last.took <= short && g.predict(g.bytes) <= float64(short))
	return isShort && predicted <= usedShare*float64(within)
}

// predict returns the latency of the last one of these bytes in flight.
func (g *Gate[T]) predict(bytes int) float64 {
	return float64(g.last.took) * float64(bytes) / float64(g.last.ahead)
}

// Answer ends a call in flight, and measures its latency. Call Next afterwards.
func (g *Gate[T]) Answer(now time.Time, c *Call[T]) {
	if c.ahead == 0 {
		return
	}
	if gap := now.Sub(g.heardAt); gap >= g.gap || !c.sentAt.Before(g.gapEnd) {
		g.gap, g.gapEnd = gap, now
	}
	g.heardAt = now
	took, isBusy := now.Sub(c.sentAt), !g.refusedAt.Before(c.sentAt)
	if !isBusy {
		g.freeAt = now
	}
	if took < g.base || (now.Sub(g.baseAt) > baseTime && !isBusy) {
		g.base, g.baseAt = took, now
	}
	if took > c.timeFrom(c.sentAt)/nearShare {
		g.slowUntil = now.Add(4 * took)
	}
	allowed := min(g.base, c.timeFrom(c.sentAt)/2)
	if took-g.base <= allowed {
		g.longSince = time.Time{}
	} else if g.longSince.IsZero() {
		g.longSince = now
	}
	// One long answer can come from a pause. It shows a queue if answers kept coming, or if the next one is long too.
	hasLasted := !g.longSince.IsZero() && !c.sentAt.Before(g.longSince)
	g.last = sample{took, c.ahead, isBusy || hasLasted || took-max(g.gap, g.base) > allowed}
	g.measureFloor(c.ahead == c.counted())
	g.Drop(c)
}

// measureFloor learns from the last answer which latency the gate's own queue does not cause. Otherwise a slow disk or
// another load would make the gate shorten that queue again and again.
func (g *Gate[T]) measureFloor(wasAlone bool) {
	s, earlier := g.last, g.reference
	isHalved := s.ahead <= earlier.ahead/2
	isUnchanged := s.took >= earlier.took*3/4 && s.took <= earlier.took
	if wasAlone || s.took < g.floor || (isHalved && isUnchanged) {
		g.floor = s.took
	}
	if isHalved || s.ahead > earlier.ahead || s.took > earlier.took {
		g.reference = s
	}
}

// TimeOut ends a call in flight that the daemon has given up. Its latency is unknown, and the ring may still carry it.
// So the gate starts again with its smallest window. Call Next afterwards.
func (g *Gate[T]) TimeOut(c *Call[T]) {
	g.last, g.slowUntil = sample{}, time.Time{}
	g.Drop(c)
}

// Prime gives the gate the latency of another update, so that it can judge the first calls.
func (g *Gate[T]) Prime(now time.Time, took time.Duration) {
	g.base, g.baseAt, g.floor = took, now, took
	g.last = sample{took: took, ahead: startBytes / 2}
}

// Reset forgets the last answer after a change of the ring, whose paths may be longer. Until the next answer,
// resetBytes may be in flight. A gate stays as it is if it is new, if its window is larger, or if any call waits.
func (g *Gate[T]) Reset() {
	if g.last.ahead > 0 && g.last.ahead < resetBytes/2 && g.Len() == 0 {
		g.last = sample{ahead: resetBytes / 2}
	}
}

// Drop forgets a call that waits or is in flight, and reports whether it was waiting. Call Next afterwards.
func (g *Gate[T]) Drop(c *Call[T]) (wasWaiting bool) {
	wasWaiting = c.queue != nil
	if wasWaiting || c.ahead != 0 {
		g.demand -= c.counted()
	}
	if c.ahead != 0 {
		g.bytes, c.ahead = g.bytes-c.counted(), 0
	}
	if wasWaiting {
		heap.Remove(c.queue, c.place)
	}
	return wasWaiting
}

// A queue is a heap of calls.
type queue[T any] []*Call[T]

func (q *queue[T]) add(c *Call[T], rank int64) {
	c.rank = rank
	heap.Push(q, c)
}

func (q queue[T]) Len() int           { return len(q) }
func (q queue[T]) Less(i, j int) bool { return q[i].rank < q[j].rank }

func (q queue[T]) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].place, q[j].place = i, j
}

func (q *queue[T]) Push(x any) {
	c := x.(*Call[T])
	c.queue, c.place = q, len(*q)
	*q = append(*q, c)
}

func (q *queue[T]) Pop() any {
	last := len(*q) - 1
	c := (*q)[last]
	(*q)[last], *q = nil, (*q)[:last]
	c.queue = nil
	return c
}
