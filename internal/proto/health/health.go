// SPDX-License-Identifier: Apache-2.0

// Package health decides whether a daemon stays out of the ring, or slows down. It has one rule:
//
// Each daemon keeps a score of the trouble that it causes. With a high score it is unsound, and stays out of the ring
// until the score has decayed. It stays out only while the sound daemons have a majority without it. If most daemons
// are starved, all stay in and slow down.
//
// A daemon judges only itself, because only it sees all its stalls. The package knows no other daemon: package
// membership summarizes them in Others, and acts on the results.
//
//	input        when                                    effect
//	Late         a timer has run late                    a stall; two within 8T starve the daemon, which slows down
//	Waited       the others have timed out on it         the last stall adds 1 to the score
//	Accused      a roll call accuses it                  adds 1 within 1.5T of its return from the last accusation
//	Links        a packet has changed a Link             a failed link beside loss on most links makes it unsound
//	Slowed       its program slows it greatly            two reports within 8T make it unsound
//	Installed    a change of the ring has ended          excuses a short stall if a silent member explains the wait
//	MaybeLeave   an input has found it unsound           it stays out if the others are sound
//	Watch        at Deadline                             it returns if the score has decayed, or the others need it
//	Token        the token has come                      two slow ones within 8T show that the timers are too short
//	Overdue      the token is away                       the daemon's own delays can show the same
//	SlowDown     its timers are too short                it doubles them
//	Announced    a packet has told its timers to all     it may double them again
//	SpeedUp      the ring has been calm for 8T           it halves its timers
//
// T is the token timeout. score.go has the score, load.go the timers under overload, and link.go the loss on one link.
// delay.go says when the path to another daemon is late.
package health

import (
	"errors"
	"fmt"
	"time"
)

// never is a moment before all others.
const never = time.Duration(-1 << 62)

const (
	// CalmTime is how many token timeouts without a sign of trouble count as calm.
	CalmTime = 8
	// Memory is for how many token timeouts an event counts.
	Memory = 32
)

// Time is the present time, with the token timeouts that the rules follow.
type Time struct {
	Now     time.Duration
	Timeout time.Duration // of the daemon's file
	Token   time.Duration // the same, stretched for the number of daemons
}

// within reports whether a moment is less than a number of token timeouts ago.
func (t Time) within(timeouts, moment time.Duration) bool { return t.Now-moment < timeouts*t.Timeout }

// Others summarizes the other daemons.
type Others struct {
	Sound bool // the sound ones would form a ring with a majority, and none of them is starved
	Need  bool // they would form no ring with a majority, or updates wait for this daemon's vote
}

// Monitor has the health of one daemon. Methods must not be called concurrently.
type Monitor struct {
	score
	load
}

// New returns the monitor of a daemon that has caused no trouble.
func New() Monitor {
	return Monitor{
		score: score{raisedAt: never, countedAt: never, returnedAt: never, slowedAt: never},
		load:  load{lateAt: never, slowAt: never, starvedAt: never},
	}
}

// CheckInvariants checks the conditions that must hold between inputs.
func (m *Monitor) CheckInvariants() error {
	switch {
	case m.weight < 0 || m.weight > maxWeight:
		return fmt.Errorf("health: the score is %d", m.weight)
	case m.StaysOut() && m.weight < limit:
		return fmt.Errorf("health: the daemon stays out with the score %d", m.weight)
	case m.StaysOut() && m.raisedBefore != 0:
		return errors.New("health: the daemon stays out, but its last stall could still be excused")
	case m.level > MaxLevel || m.level > m.announced+1:
		return fmt.Errorf("health: the timers are doubled %d times, of which the others know %d", m.level, m.announced)
	case m.starvedAt > m.lateAt || m.countedAt > m.lateAt:
		return errors.New("health: a stall counts before it has happened")
	}
	return nil
}
