// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"fmt"
	"slices"
)

// State is the progress of a replica in the present configuration.
//
//	state      configuration  signal    update   state message       copy     hold
//	Idle       Comparing      ignore    ignore   ignore              ignore   ignore
//	Comparing  Comparing      Idle      queue    Waiting, Copying    ignore   note
//	Waiting    Comparing      Idle      queue    ignore              ignore   note
//	Copying    Comparing      Idle      queue    ignore              Holding  note
//	Holding    Comparing      Draining  append   ignore              ignore   Started
//	Started    Comparing      Draining  commit   ignore              ignore   commit
//	Draining   Comparing      ignore    append   ignore              ignore   ignore
//
// If the leases of an earlier term delay the start, the timer leads from Holding to Started.
type State uint8

const (
	// StateIdle: the replica takes part in no configuration, and ignores all messages.
	StateIdle State = iota
	// StateComparing: the replica waits for the states of all members.
	StateComparing
	// StateWaiting: the members cannot choose a log, because too few voters have one. An operator can choose. A replica
	// that abstains from the chosen log waits, too, and queues nothing.
	StateWaiting
	// StateCopying: the members have chosen a log. The replica fetches the entries that it lacks.
	StateCopying
	// StateHolding: the replica has adopted the log, and waits until a majority holds it.
	StateHolding
	// StateStarted: updates commit.
	StateStarted
	// StateDraining: the signal has ended the term. The log still takes its updates, because other replicas may have
	// committed them. A missing message ends this state.
	StateDraining
)

var stateNames = [...]string{"idle", "comparing", "waiting", "copying", "holding", "started", "draining"}

// String is the state as operators read it.
func (s State) String() string { return stateNames[s] }

// moves lists the states that can follow each one. A new configuration can begin in every state.
var moves = [...][]State{
	StateIdle:      {},
	StateComparing: {StateIdle, StateWaiting, StateCopying},
	StateWaiting:   {StateIdle, StateCopying},
	StateCopying:   {StateIdle, StateHolding, StateWaiting},
	StateHolding:   {StateDraining, StateStarted},
	StateStarted:   {StateDraining, StateHolding}, // another list of voters can lack its majority
	StateDraining:  {StateIdle},
}

// transition changes the state. No other function does.
func (m *Machine) transition(to State) {
	if to != m.state && to != StateComparing && !slices.Contains(moves[m.state], to) {
		panic(fmt.Sprintf("replica: no transition from %v to %v", m.state, to))
	}
	m.state = to
}

// State returns the present state.
func (m *Machine) State() State { return m.state }

// isEnded reports whether the replica is between two configurations.
func (s State) isEnded() bool { return s == StateIdle || s == StateDraining }

// isInTerm reports whether the replica has adopted the log of a configuration that goes on.
func (s State) isInTerm() bool { return s == StateHolding || s == StateStarted }

// isDecided reports whether the members of a configuration that goes on have chosen a log.
func (s State) isDecided() bool { return s == StateCopying || s.isInTerm() }

// CheckInvariants checks the conditions that must hold between inputs.
func (m *Machine) CheckInvariants() error {
	adopted := m.state.isInTerm() || m.state == StateDraining
	switch {
	case m.log.base != m.base() || m.committed < m.base() || m.committed > m.Delivered():
		return fmt.Errorf("the log has the entries from %d to %d, with a snapshot at %d and %d committed",
			m.log.base, m.log.length, m.base(), m.committed)
	case m.log.length > 0 && (!m.votes || len(m.lists) == 0):
		return fmt.Errorf("a log of %d entries lacks its epoch or its voters", m.log.length)
	case m.voters().Since > m.log.length || m.epochStart > m.log.length:
		return fmt.Errorf("the voters or the epoch come from an entry after the log's end at %d", m.log.length)
	case adopted && (m.lastTerm != m.ring || m.health != Sound || m.Download.waiting.length > 0):
		return fmt.Errorf("the replica is %v in %v, but has not adopted its log", m.state, m.ring)
	case m.state == StateStarted && !m.deciders().Majority(m.holders.has):
		return fmt.Errorf("updates commit in %v, where no majority holds the log", m.ring)
	case adopted && (m.aside || m.abstains):
		return fmt.Errorf("the replica is %v in %v, although it abstains", m.state, m.ring)
	case m.state == StateComparing && len(m.states) >= len(m.members) && len(m.awaited) == 0:
		return fmt.Errorf("all members of %v have sent their states, and the replica still waits for them", m.ring)
	}
	return checkLineage(&m.lineage, &m.log)
}
