// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"evensong/internal/proto/session"
)

// Incomplete messages share Config.UnfinishedMemory. While it is full, the node takes no further pieces of long
// messages, and their senders wait. One of them, the finisher, may continue beyond the share until it has no incomplete
// message. So one message can always finish, even if it is larger than the share. One slow finisher continues beside
// the next ones, so that it does not delay all long messages.
//
// While the memory is full, the node also ends idle sessions that hold some of it. It counts idleness in rounds, and
// only for sessions that do not wait. So the daemon's own delay never counts against a client.

const (
	// A session makes progress with each progressBytes of a message. So single bytes do not keep it alive.
	progressBytes = 64 << 10
	// A session is idle after idleRounds without progress.
	idleRounds = 50
	// A finisher is slow after turnRounds in which it has not waited.
	turnRounds = 5
	roundTime  = 100 * time.Millisecond
)

// unfinishedState is a node's state about incomplete messages.
type unfinishedState struct {
	bytes    int           // of all sessions
	finisher *conn         // nil: none
	turn     int           // rounds of the finisher
	slow     *conn         // an earlier finisher that continues; nil: none
	roundAt  time.Duration // zero: no round is planned
}

// unfinishedPart is one session's state about incomplete messages.
type unfinishedPart struct {
	bytes  int
	mark   int  // the received bytes at the last progress
	rounds int  // since the last progress
	waits  bool // the node has refused some of its last input
}

// finishes reports whether c may continue beyond the share.
func (u *unfinishedState) finishes(c *conn) bool { return c == u.finisher || c == u.slow }

// isUnfinishedFull reports whether the sessions other than the finishers fill the share.
func (m *Machine) isUnfinishedFull() bool {
	bytes := m.unfinished.bytes
	for _, c := range [...]*conn{m.unfinished.finisher, m.unfinished.slow} {
		if c != nil {
			bytes -= c.unfinished.bytes
		}
	}
	return bytes >= m.senderMemory(m.cfg.UnfinishedMemory)
}

// takesPieces reports whether c may send pieces of long messages.
func (m *Machine) takesPieces(c *conn) bool {
	return m.unfinished.finishes(c) || !m.isUnfinishedFull()
}

// countUnfinished updates the counts after c has given input, or has ended.
func (m *Machine) countUnfinished(now time.Duration, c *conn) {
	u := &m.unfinished
	own := &c.unfinished
	bytes, received := c.session.Unfinished()
	if c.closing {
		bytes = 0
	}
	u.bytes += bytes - own.bytes
	own.bytes = bytes
	isDone := c.closing || (!c.session.InPieces() && !c.session.AwaitsPiece())
	if isDone && c == u.finisher {
		u.finisher = nil
	}
	if isDone && c == u.slow {
		u.slow = nil
	}
	// Only growth is progress for a finisher. Otherwise it could keep its place by interleaving messages.
	hasFinished := received < own.mark && !u.finishes(c)
	if hasFinished || own.mark == 0 || received >= own.mark+progressBytes {
		own.mark = received
		own.rounds = 0
	}
	m.planRound(now)
}

// planRound lets the rounds begin if the memory is full.
func (m *Machine) planRound(now time.Duration) {
	if m.unfinished.roundAt == 0 && m.isUnfinishedFull() {
		m.unfinished.roundAt = now + roundTime
	}
}

// maybeChooseFinisher chooses the waiting session that holds the most. Its end frees the most memory for the others.
func (m *Machine) maybeChooseFinisher() {
	u := &m.unfinished
	if u.finisher != nil || !m.isUnfinishedFull() {
		return
	}
	for _, c := range m.stalled {
		holdsMore := u.finisher == nil || c.unfinished.bytes > u.finisher.unfinished.bytes
		if c.session.AwaitsPiece() && holdsMore && c != u.slow {
			u.finisher = c
			u.turn = 0
		}
	}
}

// advanceUnfinished counts a round. It ends idle sessions, the longest idle first, until the memory has room.
func (m *Machine) advanceUnfinished(now time.Duration, fx *Effects) {
	u := &m.unfinished
	if u.roundAt == 0 || now < u.roundAt {
		return
	}
	u.roundAt = 0
	if !m.isUnfinishedFull() {
		return
	}
	if u.finisher != nil && !u.finisher.unfinished.waits {
		u.turn++
	}
	if u.turn >= turnRounds && u.slow == nil {
		u.slow = u.finisher
		u.finisher = nil
	}
	var idle []*conn
	for _, c := range m.conns { // in any order: the sort decides
		own := &c.unfinished
		holds := own.bytes > 0 || u.finishes(c)
		if !holds || own.waits {
			continue
		}
		own.rounds++
		if own.rounds >= idleRounds {
			idle = append(idle, c)
		}
	}
	slices.SortFunc(idle, func(a, b *conn) int {
		return cmp.Or(cmp.Compare(b.unfinished.rounds, a.unfinished.rounds), cmp.Compare(a.id, b.id))
	})
	for _, c := range idle {
		if m.isUnfinishedFull() {
			m.dismiss(now, c, session.ReasonUnfinished, fx)
		}
	}
	m.planRound(now)
}

// checkUnfinished checks the invariants of incomplete messages.
func (m *Machine) checkUnfinished() error {
	u := &m.unfinished
	bytes := 0
	for _, c := range m.conns {
		bytes += c.unfinished.bytes
	}
	if bytes != u.bytes {
		return fmt.Errorf("unfinished messages hold %d bytes, %d counted", bytes, u.bytes)
	}
	for _, c := range [...]*conn{u.finisher, u.slow} {
		if c != nil && c.closing {
			return fmt.Errorf("session %d has ended, and other senders still wait for its message", c.id)
		}
	}
	return nil
}
