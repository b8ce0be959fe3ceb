// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"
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

// Ask begins a read with a question of its own. It returns false if the owner must use ReadIndex. received counts
// messages as in Read. Effects.Reads answers the read once. Before that, Effects.Confirmed may report that no newer
// configuration had committed an update when the read began.
func (m *Machine) Ask(now time.Duration, r Read, received uint64, fx *Effects) bool {
	if !m.mayReadDirectly() || len(m.pending) >= maxQuestions {
		return false
	}
	m.askingUntil = now + askingTime
	m.ReadIndex(now, askedID|m.asked, received, fx)
	r.Asked = true
	m.pending[len(m.pending)-1].read = r
	return true
}

// confirmReads reports the reads that a quorum has confirmed. The replica must have seen their messages, because one of
// them may be a list of voters with another quorum. A read has a position if its final answer is due, too.
func (m *Machine) confirmReads(delivered uint64, fx *Effects) {
	for i := range m.pending {
		q := &m.pending[i]
		if !q.read.Asked || q.isTold {
			continue
		}
		hasSeenAll := q.end != 0 || q.mark <= delivered
		if !hasSeenAll || !m.mayReadDirectly() || !m.isConfirmed(q.number) {
			return
		}
		q.isTold = true
		r := q.read
		if m.hasReached(q.horizon, delivered) {
			r.Position = m.Delivered()
		}
		fx.Confirmed = append(fx.Confirmed, r)
	}
}

// takeOrderedAnswer answers a read whose question has gone through the order, and reports whether there is one.
// If a quorum was faster, the owner gets an ID that it does not know, as for any repeated answer.
func (m *Machine) takeOrderedAnswer(id uint64, fx *Effects) bool {
	i := slices.IndexFunc(m.pending, func(q question) bool { return q.id == id && q.read.Asked })
	if i < 0 {
		return false
	}
	var position update.Position
	if m.state == StateStarted {
		position = m.committedAnywhere()
	}
	m.pending[i].answer(position, fx)
	m.pending = slices.Delete(m.pending, i, i+1)
	return true
}
