// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"time"

	"evensong/internal/proto/update"
)

// A program with the Page knows which updates its read must wait for. Like a lease, a question only has to prove that
// this daemon was in the newest configuration. So the program gets that answer early, before any delivery.

const (
	// maxQuestions bounds the open questions. Ask refuses further ones, so that their reads share a read index.
	maxQuestions = 256
	// askingTime is how long the page has positions after a question. It only limits work: no read relies on it.
	askingTime = 2 * time.Second
	// askedID is where the IDs of Ask begin. The owner's IDs for ReadIndex begin at random, and can have any bits.
	askedID = 1 << 63
)

func (qs *questions) read(now time.Duration, r Read, received uint64, e electorate, fx *Effects) bool {
	if !qs.mayReadDirectly(e) || len(qs.pending) >= maxQuestions {
		return false
	}
	qs.askingUntil = now + askingTime
	r.Asked = true
	qs.begin(now, question{id: askedID | qs.asked, read: r, horizon: horizon{mark: received}}, e, fx)
	return true
}

// confirmReads reports the reads that a quorum has confirmed. The replica must have seen their messages, because one of
// them may be a list of voters with another quorum. A read has a position if its final answer is due, too.
func (qs *questions) confirmReads(through uint64, delivered update.Position, e electorate, fx *Effects) {
	for i := range qs.pending {
		q := &qs.pending[i]
		if !q.read.Asked || q.isTold {
			continue
		}
		hasSeenAll := q.end != 0 || q.mark <= through
		if !hasSeenAll || !qs.mayReadDirectly(e) || !qs.isConfirmed(q.number, e) {
			return
		}
		q.isTold = true
		r := q.read
		if q.isReached(through, delivered) {
			r.Position = delivered
		}
		fx.Confirmed = append(fx.Confirmed, r)
	}
}
