// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// State says what the writer of the log does.
//
//	state    data     write ended   timer   stop
//	Idle     Writing  impossible    none    Stopped
//	Writing  wait     Idle, Failed  Slow    Stopped
//	Slow     wait     Idle, Failed  Hung    Stopped
//	Hung     wait     Idle, Failed  none    Stopped
//	Failed   wait     impossible    Idle    Stopped
//	Stopped  ignore   ignore        none    impossible
//
// The end of a snapshot, free space and damage change no state. They decide what the next write is.
type State uint8

const (
	// StateIdle: no write is under way. The next change of the data begins one.
	StateIdle State = iota
	// StateWriting: the owner performs a write.
	StateWriting
	// StateSlow: the write has taken longer than slowWrite, and the replica knows that.
	StateSlow
	// StateHung: the write has taken longer than hungWrite, and the disk counts as failing.
	StateHung
	// StateFailed: the last write has failed. The next one waits for retryDelay.
	StateFailed
	// StateStopped: the owner has the last write of an orderly stop.
	StateStopped
)

var stateNames = [...]string{"idle", "writing", "slow", "hung", "failed", "stopped"}

// String is the name of the state.
func (s State) String() string { return stateNames[s] }

// moves lists the states that can follow each one.
var moves = [...][]State{
	StateIdle:    {StateWriting, StateStopped},
	StateWriting: {StateIdle, StateSlow, StateFailed, StateStopped},
	StateSlow:    {StateIdle, StateHung, StateFailed, StateStopped},
	StateHung:    {StateIdle, StateFailed, StateStopped},
	StateFailed:  {StateIdle, StateStopped},
	StateStopped: {},
}

// transition changes the state and sets its timer. No other function does.
func (m *Machine) transition(now time.Duration, to State) {
	if !slices.Contains(moves[m.state], to) {
		panic(fmt.Sprintf("persist: no transition from %v to %v", m.state, to))
	}
	m.state = to
	switch to {
	case StateWriting:
		m.deadline = now + slowWrite
	case StateSlow: // counted from now, so that a pause of the process during a fast write is no failure
		m.deadline = now + hungWrite - slowWrite
	case StateFailed:
		m.deadline = now + retryDelay
	case StateIdle, StateHung, StateStopped:
		m.deadline = 0
	}
}

// State returns the present state.
func (m *Machine) State() State { return m.state }

// isWriting reports whether a write is under way.
func (m *Machine) isWriting() bool {
	return m.state == StateWriting || m.state == StateSlow || m.state == StateHung
}

// files says whether a write can build on the files.
type files uint8

const (
	filesValid     files = iota // they have the durable state up to the mark
	filesInvalid                // the next write must replace them
	filesReplacing              // the write that is under way replaces them
	filesEmpty                  // a write has removed the durable state from them
)

// CheckInvariants checks the conditions that must hold between inputs.
func (m *Machine) CheckInvariants() error {
	timed := m.state == StateWriting || m.state == StateSlow || m.state == StateFailed
	replacing := m.isWriting() && m.pending.whole
	beside := m.unsaved.At > 0 || m.saving.At > 0 || m.saved.At > 0
	switch {
	case timed != (m.deadline != 0):
		return fmt.Errorf("the disk is %v, with the deadline %v", m.state, m.deadline)
	case m.files == filesReplacing && !replacing:
		return fmt.Errorf("the disk is %v, and no write replaces its files", m.state)
	case replacing && beside:
		return errors.New("a snapshot outlives the log that it belongs to")
	case m.saving.At > 0 && !m.wrote:
		return errors.New("the first write could remove the snapshot that is being written")
	case m.saving.At > m.mark.Length && m.files == filesValid:
		return fmt.Errorf("a snapshot at %d is written beside a log that ends at %d", m.saving.At, m.mark.Length)
	case m.state == StateFailed && !m.failing, m.room.stuck && !m.failing:
		return errors.New("the disk waits or is full, although its last write has succeeded")
	case !m.cfg.Durable && (beside || m.room.short):
		return errors.New("data in memory has a snapshot beside the log, or is short of room")
	}
	return nil
}
