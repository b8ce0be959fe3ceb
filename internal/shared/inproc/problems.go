// SPDX-License-Identifier: Apache-2.0

package inproc

import (
	"maps"
	"slices"
	"sync"
)

// ProblemKind classifies the problems of state machines.
type ProblemKind string

// The kinds of problems.
const (
	ProblemStopped  ProblemKind = "stopped"  // a copy has stopped
	ProblemSnapshot ProblemKind = "snapshot" // snapshots fail
	ProblemCapacity ProblemKind = "capacity" // the next snapshot needs most of its capacity
	ProblemSharing  ProblemKind = "sharing"  // a snapshot cannot record a part of the state; only the log shows this

	// These kinds are for state machines on the program's disk. There, ProblemCapacity means that the log is full.
	// ProblemWaiting also stands for an object of KeepMachine without a copy.

	ProblemWaiting    ProblemKind = "waiting"    // the store opens, needs a transfer or an operator, or hangs in Apply
	ProblemDiverged   ProblemKind = "diverged"   // the store has other results than another one
	ProblemRedundancy ProblemKind = "redundancy" // fewer than Copies stores have synced the base, so no trim is possible
)

// Problem identifies a problem of a state machine.
type Problem struct {
	Space, Machine string
	Kind           ProblemKind
}

// Problems are the current problems of a program's state machines. The spaces of an embedded daemon share one set,
// which the daemon shows. The zero value is empty, and all methods may be called concurrently.
type Problems struct {
	mu    sync.Mutex
	texts map[Problem]map[any]string // by reporter, because a program can open a space twice; no inner map is empty
}

// Set records a problem. It returns the reporter's previous text, which is empty for a new problem.
func (ps *Problems) Set(p Problem, reporter any, text string) (previous string) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.texts == nil {
		ps.texts = map[Problem]map[any]string{}
	}
	if ps.texts[p] == nil {
		ps.texts[p] = map[any]string{}
	}
	previous = ps.texts[p][reporter]
	ps.texts[p][reporter] = text
	return previous
}

// Resolve removes a problem for all its reporters.
func (ps *Problems) Resolve(p Problem) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	delete(ps.texts, p)
}

// Withdraw removes all reports of one reporter.
func (ps *Problems) Withdraw(reporter any) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for p, texts := range ps.texts {
		delete(texts, reporter)
		if len(texts) == 0 {
			delete(ps.texts, p)
		}
	}
}

// Texts returns the sorted descriptions of the problems. They can quote the program's data.
func (ps *Problems) Texts() []string {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	var all []string
	for p, texts := range ps.texts {
		if p.Kind != ProblemSharing {
			all = slices.AppendSeq(all, maps.Values(texts))
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// Has reports whether a problem exists.
func (ps *Problems) Has(p Problem) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.texts[p] != nil
}

// Count returns the number of state machines with a kind of problem.
func (ps *Problems) Count(kind ProblemKind) (n int) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for p := range ps.texts {
		if p.Kind == kind {
			n++
		}
	}
	return n
}
