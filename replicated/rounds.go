// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"slices"
	"time"

	"evensong/internal/proto/frame"
)

// At these bounds, new reads wait for an answer, and then share a READ.
const (
	fewAskers  = 64  // up to this many callers without an answer, READs leave at the pace below
	busyRounds = 2   // READs without any answer, if there are more callers
	maxRounds  = 256 // READs without their final answer
)

// Each READ costs a question and an answer for each voter, so one for each independent caller would overload the
// daemons. While a READ is unanswered, a rate limit allows one for each readGap, with bursts of readBurst.
const (
	readGap   = 2 * time.Millisecond
	readBurst = fewAskers
)

// A round has the calls of one READ. They have begun before it left, so an answer also serves all earlier rounds.
type round struct {
	calls       []*call
	askers      int // number of callers that have no lease, and so need an answer
	request     uint32
	askedAt     time.Duration // when the READ was sent first
	isConfirmed bool          // the early answer has come
	isTimed     bool          // readRounds.timer runs for this round
}

// readRounds has the reads that wait. The lock of the space guards it, and all functions in this file except
// handleReady and endPause need that lock.
type readRounds struct {
	sent   []round
	next   round
	groups map[readGroup]*call // calls of the next round that further readers can join
	behind []*call             // calls of any round that only wait for the position of their goal; sorted by it

	pacedUntil time.Time   // when the next READ would leave, if each had kept readGap
	timer      *time.Timer // calls Space.endPause
}

// isReadDue reports whether reads wait, and their READ may leave.
func (s *Space) isReadDue() bool {
	isAllowed, pause := s.nextRead()
	return isAllowed && pause <= 0
}

// nextRead reports whether reads wait whose READ needs no earlier answer, and for how long the pace holds it back.
func (s *Space) nextRead() (isAllowed bool, pause time.Duration) {
	q := &s.reads
	switch {
	case len(q.next.calls) == 0:
		return false, 0
	case len(q.sent) == 0:
		return true, 0
	case !s.commits || len(q.sent) >= maxRounds:
		return false, 0
	}
	open, askers := 0, q.next.askers
	for i := len(q.sent) - 1; i >= 0 && !q.sent[i].isConfirmed; i-- {
		open++
		askers += q.sent[i].askers
	}
	if open == 0 || q.next.askers == 0 || askers > fewAskers {
		return open < busyRounds, 0
	}
	return true, time.Until(q.pacedUntil) - (readBurst-1)*readGap
}

// paceRead is like isReadDue, and starts the timer for a READ that only the pace holds back.
func (s *Space) paceRead() (isDue bool) {
	q := &s.reads
	isAllowed, pause := s.nextRead()
	if pause <= 0 || q.next.isTimed {
		return isAllowed && pause <= 0
	}
	q.next.isTimed = true
	if q.timer == nil {
		q.timer = time.AfterFunc(pause, s.endPause)
	} else {
		q.timer.Reset(pause)
	}
	return false
}

// endPause sends the READ that the pace has held back, unless an answer or a later call has sent it.
func (s *Space) endPause() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flushOrGather()
}

// sendRead closes the next round, and sends its READ.
func (s *Space) sendRead() {
	q := &s.reads
	clear(q.groups)
	s.request++
	now := time.Now()
	ahead := max(q.pacedUntil.Sub(now), 0)
	q.pacedUntil = now.Add(min(ahead+readGap, readBurst*readGap))
	q.next.request, q.next.askedAt = s.request, clock()
	q.sent = append(q.sent, q.next)
	q.next = round{}
	s.pushRead()
}

// pushRead sends or retransmits the newest READ, if there is one.
func (s *Space) pushRead() {
	if len(s.reads.sent) == 0 || !s.commits {
		return
	}
	flags := frame.NativeReadEarly
	if s.leased {
		flags |= frame.NativeReadLatest
	}
	if !s.hasAskedPage {
		s.takePage(s.conn)
	}
	if s.wantsPage {
		flags |= frame.NativeReadPage
	}
	s.push(func(b []byte, _ func() uint16) []byte { return frame.AppendNativeReadWith(b, s.request, flags) })
}

// answered returns the rounds that the answer to a request serves. The numbers wrap around.
func (s *Space) answered(request uint32) []round {
	sent, n := s.reads.sent, 0
	for n < len(sent) && s.request-sent[n].request >= s.request-request {
		n++
	}
	return sent[:n]
}

func (s *Space) handleReady(r frame.NativeReadyInfo) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Early {
		s.confirmReads(r.Request, r.Position)
		return
	}
	s.position = max(s.position, r.Position)
	if rounds := s.answered(r.Request); len(rounds) > 0 {
		s.compareClocks(r.Clock, rounds[len(rounds)-1].askedAt)
	}
	s.endReads(r.Request, nil)
}

// confirmReads takes an early answer. A goal may come from the page of an older ring, which lacks the updates that
// other daemons have committed before the start of this term.
func (s *Space) confirmReads(request uint32, termStart uint64) {
	rounds := s.answered(request)
	for i := len(rounds) - 1; i >= 0 && !rounds[i].isConfirmed; i-- {
		rounds[i].isConfirmed = true
		for _, c := range rounds[i].calls {
			if c.goal.position != 0 && !c.goal.hasLease {
				c.goal.position = max(c.goal.position, termStart)
				s.reads.awaitGoal(c)
			}
		}
	}
	s.endReachedReads()
	s.flushOrGather()
}

// awaitGoal lets a call end as soon as the copies reach its position.
func (q *readRounds) awaitGoal(c *call) {
	i, _ := slices.BinarySearchFunc(q.behind, c.goal.position, func(other *call, position uint64) int {
		return cmp.Or(cmp.Compare(other.goal.position, position), -1) // after older calls with this position
	})
	q.behind = slices.Insert(q.behind, i, c)
}

// endReachedReads ends the calls whose goals the copies have reached.
func (s *Space) endReachedReads() {
	q, n := &s.reads, s.nearby.Load()
	if n == nil {
		return
	}
	i, shown := 0, n.shown.Load()
	for ; i < len(q.behind) && q.behind[i].goal.position <= shown; i++ {
		if c := q.behind[i]; !c.finished {
			c.isEarly = true
			s.finish(c, nil)
		}
	}
	q.behind = slices.Delete(q.behind, 0, i)
}

// endReads takes the final answer to a READ, or its refusal.
func (s *Space) endReads(request uint32, err error) {
	q, rounds := &s.reads, s.answered(request)
	if len(rounds) == 0 {
		return
	}
	s.progress, s.readAt = s.tick, s.tick
	for i := range rounds {
		for _, c := range rounds[i].calls {
			s.finishWhenVisible(c, err)
		}
	}
	q.sent = slices.Delete(q.sent, 0, len(rounds))
	q.behind = slices.DeleteFunc(q.behind, func(c *call) bool { return c.finished })
	s.flushOrGather()
}

// failReads ends all reads.
func (s *Space) failReads(err error) {
	s.reads.sweep(func(c *call) bool {
		s.finish(c, err)
		return true
	})
	s.reads.sent = nil
}

// sweep removes the calls for which hasEnded returns true. It gives up at most one READ without calls, because the
// daemon still counts that one against its limit.
func (q *readRounds) sweep(hasEnded func(*call) bool) {
	for i := range q.sent {
		q.sent[i].calls = slices.DeleteFunc(q.sent[i].calls, hasEnded)
	}
	q.next.calls = slices.DeleteFunc(q.next.calls, hasEnded)
	q.behind = slices.DeleteFunc(q.behind, func(c *call) bool { return c.finished })
	clear(q.groups)
	if last := len(q.sent) - 1; last >= 0 && len(q.sent[last].calls) == 0 {
		q.sent = q.sent[:last]
	}
}

// hasLate reports whether isLate returns true for the oldest call of a READ.
func (q *readRounds) hasLate(isLate func(*call) bool) bool {
	return slices.ContainsFunc(q.sent, func(r round) bool { return len(r.calls) > 0 && isLate(r.calls[0]) })
}
