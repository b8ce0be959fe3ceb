// SPDX-License-Identifier: Apache-2.0

package node

import (
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/order"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/persist"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/session"
	"evensong/internal/proto/slots"
)

// Close asks the owner to close a connection: write the rest of Output as far as possible within a short time, shut
// down the sending side, drain briefly, close. HandleClosed is optional then.
type Close struct {
	Session uint64
	Reason  session.Reason
	Name    string // private name, if the client was accepted
}

// Effects is filled by inputs and emptied by the caller with Reset.
type Effects struct {
	Sends   []packet.Send // perform in order; the bytes are valid until the next input
	Outputs []uint64      // connections that have bytes to write
	Resumes []uint64      // connections to read again
	Closes  []Close
	Stores  []order.Store
	Trace   []evs.Trace
	Notes   []evs.Note
	Data    []dataserver.Input     // for package dataserver, in order; HandleDataEffects answers
	Replies []dataserver.JSONReply // to requests of HandleJSONRequest
	Calls   []*dataserver.Call     // of HandleCalls, that have ended
	Admin   []AdminMessage
	Logins  []Login
	Stopped bool // the leave is complete

	Writes    []persist.Write    // of replicated data; HandleDiskWritten answers
	Snapshots []persist.Snapshot // beside these writes; HandleSnapshotWritten answers

	// KnownVoters replace the stored ones, for Config.KnownVoters of the next start; nil: they have not changed.
	KnownVoters *membership.KnownVoters

	// Suspects are connections that were sent a ping in vain. Close those whose peers have not acknowledged its bytes.
	Suspects []uint64
	// Bindings name the registration that ends with the process of a connection: see HandleExit.
	Bindings []Binding

	Page  replica.Page  // the present one, which Reset keeps: programs on this host must see it before Sends and Outputs
	Slots slots.Effects // they belong to Page
	Pages []uint64      // sessions that want to see it
}

// Reset empties e and keeps its memory.
func (e *Effects) Reset() {
	clear(e.Sends)
	clear(e.Notes)
	clear(e.Trace)
	clear(e.Data)
	clear(e.Replies)
	clear(e.Calls)
	clear(e.Admin)
	// One by one, since that writes lengths only.
	e.Sends = e.Sends[:0]
	e.Outputs = e.Outputs[:0]
	e.Resumes = e.Resumes[:0]
	e.Closes = e.Closes[:0]
	e.Stores = e.Stores[:0]
	e.Trace = e.Trace[:0]
	e.Notes = e.Notes[:0]
	e.Data = e.Data[:0]
	e.Stopped = false
	e.KnownVoters = nil
	e.Replies = e.Replies[:0]
	e.Admin = e.Admin[:0]
	e.Pages = e.Pages[:0]
	e.Suspects = e.Suspects[:0]
	e.Calls = e.Calls[:0]
	e.Bindings = e.Bindings[:0]
	e.Slots.Marks = e.Slots.Marks[:0]
	clear(e.Logins)
	e.Logins = e.Logins[:0]
	clear(e.Writes)
	clear(e.Snapshots)
	e.Writes = e.Writes[:0]
	e.Snapshots = e.Snapshots[:0]
}
