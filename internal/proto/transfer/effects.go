// SPDX-License-Identifier: Apache-2.0

package transfer

import "errors"

// These errors are the causes of [Warn] and [Fail].
var (
	ErrLost = errors.New("all members that had the state are gone or unreachable; " +
		"reconnect them, or run the replica again to begin with the initial state")
	ErrTimeout   = errors.New("state transfer timed out")
	ErrBacklog   = errors.New("too many messages arrived during the state transfer")
	ErrSave      = errors.New("the donor cannot save its state")
	ErrMalformed = errors.New("malformed state transfer message")
)

// Action says what the caller must do for an [Effect].
type Action uint8

// The caller answers Choose and Save before it gives the machine any other input.
const (
	Send    Action = iota + 1 // send Data as Agreed to To, or to the group if To is nil; drop it if the view has ended
	Apply                     // apply Update to the state
	Choose                    // choose one of Candidates, and call HandleChoice
	Save                      // take a snapshot, and call HandleSaved
	Replace                   // tell the program that Candidates[0] is about to replace its state
	Load                      // replace the state by the snapshot in Chunks
	Ready                     // tell the program that it has the group's state
	Warn                      // report Err and continue
	Fail                      // leave the group because of Err, and give the machine no further input
)

// An Effect is one action with its arguments. The caller owns Data and Chunks.
type Effect struct {
	Action     Action
	To         []string
	Data       []byte
	Update     any
	Buffered   bool // the backlog also refers to Update, so the program must get a copy
	Candidates []Candidate
	Chunks     [][]byte
	Err        error
}

// Effects is filled by inputs. The caller performs the effects in order.
type Effects []Effect

func (fx *Effects) add(e Effect) { *fx = append(*fx, e) }

// A Candidate is one of the different states with which members began a view.
type Candidate struct {
	Members []string
	Applied uint64
	Summary []byte
	touched bool
}
