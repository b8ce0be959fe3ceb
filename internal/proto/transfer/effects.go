// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"errors"
	"time"
)

// These errors are the causes of [Warn] and [Fail], and the result of [Machine.Admit].
var (
	ErrLost = errors.New("all members that had the state are gone or unreachable; " +
		"reconnect them, or run the replica again to begin with the initial state")
	ErrTimeout        = errors.New("state transfer timed out")
	ErrBacklog        = errors.New("too many messages arrived during the state transfer")
	ErrSave           = errors.New("the donor cannot save its state")
	ErrMalformed      = errors.New("malformed state transfer message")
	ErrUpdatesMissing = errors.New("the state continues without updates that other members have applied")
	ErrStalled        = errors.New("a replica has stalled, and its MaxBacklog is full")
)

// Effects is filled by inputs and emptied by the caller. Inputs also queue tasks, which [Machine.NextTask] returns.
type Effects struct {
	Sends []Send
	Admit bool // senders that wait must call [Machine.Admit] again
}

// A Send is an Agreed message. The caller owns Data, and drops the message if the view has ended.
type Send struct {
	To   []string // nil means the group
	Data []byte
}

// Action says what the program must do for a [Task].
type Action uint8

// The actions. Some of them have a [Result].
const (
	Apply     Action = iota + 1 // apply the update Ref to the state
	ApplyView                   // apply the view Ref to the state
	Deliver                     // pass the event Ref to the program
	Summarize                   // describe the state in at most [MaxSummaryBytes]
	Choose                      // choose one of Candidates
	Obsolete                    // tell the program that Candidates[0] will replace its state
	Save                        // take a snapshot
	Replace                     // tell the program that Candidates[0] is about to replace its state
	Load                        // replace the state by the snapshot in Chunks
	Ready                       // tell the program that it has the group's state
	Warn                        // report Err and continue
	Fail                        // leave the group because of Err; this is the last task

	checkpoint // the program has reached a known State; the machine performs this task itself
)

// A Task is one callback of the program, with its arguments. The caller owns Chunks.
type Task struct {
	Action     Action
	Ref        any
	Shared     bool // a later task also refers to Ref, so the program must get a copy
	Candidates []Candidate
	Loss       Loss // for Replace
	Chunks     [][]byte
	Err        error
}

// A Loss counts the updates that a replacement discards.
type Loss struct {
	Updates uint64
	Inexact bool // there can be more
}

// A Result is the outcome of a [Task]. The machine keeps its slices.
type Result struct {
	Summary []byte   // for Summarize
	Choice  int      // for Choose: an index into the candidates
	Chunks  [][]byte // for Save: each has at most [ChunkBytes]
	Err     error    // for Save
}

// A Candidate is one of the different states with which members began a view. Package vsync explains the fields.
type Candidate struct {
	Members    []string
	Applied    uint64
	Summary    []byte
	Origin     uint64
	Age        time.Duration
	SinceSplit uint64
	Initial    bool
	Primary    bool

	delegate string // the member that describes this state, and chooses if the state ranks first
	lineage  lineage
	standing
	touched bool
	isIdle  bool // its side has made no update that counts against a rival
	ownView bool // it has updates in a view that its closest rival was not in
	size    int  // the members of all candidates with the same updates
	serving bool // one of the members has had the group's state in its current session
}
