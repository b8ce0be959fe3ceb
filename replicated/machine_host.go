// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"slices"

	"evensong/internal/proto/update"
)

// A machineHost is the connection to the daemons that state machines need. Package replicated implements it.
//
// Locks are taken in this order: the state of a copy, its batcher, the lock of the host, the lock of the machineSpace,
// the queue. So the callers of machineHost, logFeed and pendingEntry hold at most the first two. The host calls
// feedContents with its own lock or with none.
//
// All methods may be called concurrently. Those without a remark are called by the program's goroutines, and by those
// of the copies.
type machineHost interface {
	// Follow returns the feed of the keys of an object that have a prefix. It sends nothing until Open.
	Follow(kind update.Kind, name, prefix string, to feedContents) logFeed
	// Transact makes all writes if all checks hold, and otherwise returns errConflict. It returns the version of the
	// written keys. By then, the open feeds have delivered them.
	Transact(ctx context.Context, checks []update.Check, writes []update.Write) (version uint64, err error)
	// KeepSession keeps the program's ephemeral entries until stop is called. Only the goroutines of copies call it.
	KeepSession() (stop func())
	// RetryDue returns a channel that closes when a refused request may be repeated. Only the goroutines of copies call
	// it.
	RetryDue() <-chan struct{}
	// Status returns the daemon's last report.
	Status() hostStatus
}

// A logFeed passes the entries of one object to its feedContents. After its stop, all methods fail with the reason.
type logFeed interface {
	// Open waits until the first copy is delivered.
	Open(ctx context.Context) error
	// Position reports whether the feed has delivered all updates with a hint that ended before this call, and returns a
	// position that covers them. It may return any such position up to enough. An empty hint stands for all updates.
	// Readers call it, so it takes no lock and allocates nothing.
	Position(hint string, enough uint64) (position uint64, isLatest bool)
	// AwaitLatest waits for these updates, after Position has failed.
	AwaitLatest(ctx context.Context, hint string) error
	// Transact is that of the host, unless the feed has stopped.
	Transact(ctx context.Context, checks []update.Check, writes []update.Write) error
	// Append is Transact for an entry of the log. The caller of Do calls it, and so does the writer of a snapshot.
	Append(ctx context.Context, e newLogEntry) error
	// Begin is Append without the wait. The goroutine of a batch calls it, with the state and the batcher locked.
	Begin(ctx context.Context, e newLogEntry) (pendingEntry, error)
	// Stop ends the feed. The goroutine that reads from the daemon also calls it, from Show.
	Stop(why error)
}

// A pendingEntry is an entry under way.
type pendingEntry interface {
	// Wait returns the outcome, as Append does. The goroutine that has called Begin must call it without blocking first.
	Wait(ctx context.Context) error
	// Cancel keeps the entry from taking effect later, and reports whether it may have done so. Otherwise Wait returns
	// unsent. A caller of Do calls it, with the batcher locked.
	Cancel(unsent error) (wasSent bool)
}

// feedContents has the functions that take the entries of a logFeed.
type feedContents struct {
	// The goroutine that reads from the daemon calls these three without a lock. They must not wait for Apply.
	Begin func()                                                // begins a new copy
	Set   func(key, value []byte, version uint64, deleted bool) // a deletion with a value ends its range there
	Show  func()                                                // ends the copy, or the changes of one update

	// Any goroutine calls these two, with the lock of the host. They must not call the host.
	Stop    func(why error)
	Suspend func(refusal error) // takes the loss of the right to read, or nil at its return. Nil: the loss stops the feed
}

// hostStatus is the state of the daemons.
type hostStatus struct {
	Majority, Flushed bool         // as in replicated.Status
	Epoch             update.Epoch // of the data
	Outage            error        // why updates wait; nil: the daemon has given no reason
}

// A newLogEntry is an envelope for the log. The host provides the memory for its transaction.
type newLogEntry struct {
	copy     *logCopy
	envelope update.Envelope
	hints    []byte
}

// Fill appends the transaction to the slices. The writes refer to encoded.
func (e *newLogEntry) Fill(encoded *[]byte, checks *[]update.Check, writes *[]update.Write) {
	f := e.copy
	*encoded = e.envelope.Append(slices.Grow(*encoded, 64+len(e.envelope.Sender)+len(e.envelope.Operation)))
	*checks = append(*checks, f.same()...)
	*writes = append(*writes, f.entry(update.WriteAppend, "", *encoded))
	f.addHints(checks, writes, &e.envelope, e.hints)
}
