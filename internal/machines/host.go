// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"evensong/internal/proto/update"
	"evensong/internal/shared/jitter"
)

// A Host is the connection to the daemons that state machines need. Package replicated implements it.
//
// Locks are taken in this order: the state of a copy, its batcher, the lock of the host, the lock of the Space, the
// queue. So a caller of Host, Feed or Pending holds at most the first two. All methods may be called concurrently.
// Unless a comment names the caller, both the program's goroutines and those of the copies call a method.
type Host interface {
	// Follow returns the feed of the keys of an object that have a prefix. It sends nothing until Open.
	Follow(kind update.Kind, name, prefix string, to Contents) Feed
	// Transact makes all writes if all checks hold, and otherwise returns ErrConflict. It returns the version of the
	// written keys. By then, the open feeds have delivered them.
	Transact(ctx context.Context, checks []update.Check, writes []update.Write) (version uint64, err error)
	// KeepSession keeps the program's ephemeral entries until stop is called. Only copies call it.
	KeepSession() (stop func())
	// RetryDue returns a channel that closes when a refused request may be repeated. Only copies call it.
	RetryDue() <-chan struct{}
	// ContextError returns ctx.Err(), and adds the reason if the daemons have no quorum. Do calls it.
	ContextError(ctx context.Context) error
	// Status returns the daemon's last report.
	Status() Status
}

// A Feed passes the entries of one object to its Contents. After its stop, all methods fail with the reason.
type Feed interface {
	// Open waits until the first copy is delivered.
	Open(ctx context.Context) error
	// Position reports whether the feed has delivered all updates with a hint that ended before this call, and returns
	// a position that covers them. An empty hint stands for all updates. It skips the hint if a position up to enough
	// covers all updates. Readers call it, so it takes no lock and allocates nothing.
	Position(hint string, enough uint64) (position uint64, isLatest bool)
	// AwaitLatest waits until the feed has delivered these updates.
	AwaitLatest(ctx context.Context, hint string) error
	// Transact is Host.Transact, but fails once the feed has stopped.
	Transact(ctx context.Context, checks []update.Check, writes []update.Write) error
	// Append is Transact for an entry of the log. The caller of Do calls it, and so does the writer of a snapshot.
	Append(ctx context.Context, e Entry) error
	// Begin is Append without the wait. The goroutine of a batch calls it, with the state and the batcher locked.
	Begin(ctx context.Context, e Entry) (Pending, error)
	// Stop ends the feed. The goroutine that reads from the daemon also calls it, from Show.
	Stop(why error)
}

// A Pending is an entry under way.
type Pending interface {
	// Wait returns the outcome, as Append does. The goroutine that has called Begin must call it at once.
	Wait(ctx context.Context) error
	// Cancel keeps the entry from taking effect later, and reports whether it was already sent. If it was not, Wait
	// returns the error unsent. A caller of Do calls Cancel, with the batcher locked.
	Cancel(unsent error) (wasSent bool)
	// Explain returns the error for a caller whose context has ended with why, after the entry has ended without
	// effect. It counts the caller if overload kept the entry from being sent.
	Explain(why error) error
}

// Contents are the entries of an object. The goroutine that reads from the daemon calls Begin, Set and Show, without
// any lock, so they must not wait for Apply.
type Contents interface {
	// Begin begins a new copy. Until Show, the program sees the old one.
	Begin()
	// Set takes an entry of the new copy, or a change, unless there is a newer one. The program does not see it yet. A
	// deletion with a value deletes all keys from this one up to the value. Set must not keep the slices.
	Set(key, value []byte, version uint64, deleted bool)
	// Show makes visible what Set has stored: the whole new copy, or the changes of one update.
	Show()
	// Stop reports why the copy has ended. Any goroutine may call it, and holds the lock of the host.
	Stop(error)
}

// Resumable contents outlast the loss of their right. Others stop.
type Resumable interface {
	// Suspend takes the daemon's refusal, or nil when the copy is whole again. The caller holds the host's lock.
	Suspend(refusal error)
}

// Status is the state of the daemons.
type Status struct {
	Majority, Flushed bool          // as in replicated.Status
	Epoch             update.Epoch  // of the data
	IsAfterConflict   bool          // see disklog.Log. Only valid with Majority
	Lease             time.Duration // of the program; zero until the daemon has named it
}

// An Entry is an envelope for the log. The host provides the memory for its transaction.
type Entry struct {
	copy     *logCopy
	envelope update.Envelope
	hints    []byte
}

// Fill appends the transaction to the slices. The writes refer to encoded.
func (e *Entry) Fill(encoded *[]byte, checks *[]update.Check, writes *[]update.Write) {
	f := e.copy
	*encoded = e.envelope.Append(slices.Grow(*encoded, 64+len(e.envelope.Sender)+len(e.envelope.Operation)))
	*checks = append(*checks, f.same()...)
	*writes = append(*writes, f.entry(update.WriteAppend, "", *encoded))
	f.addHints(checks, writes, &e.envelope, e.hints)
}

// The errors that cross the interface. Package replicated describes the first five, and shows them to programs.
var (
	ErrUnknown    = errors.New("the outcome is unknown")
	ErrNoMajority = errors.New("no quorum of the daemons")
	ErrFull       = errors.New("the space is full")
	ErrSlow       = errors.New("the program is too slow")
	ErrStopped    = errors.New("the program's copy has stopped")

	// ErrConflict means that a condition of a transaction did not hold, and nothing has changed. The open copies
	// include the update that came first.
	ErrConflict  = errors.New("another update came first")
	ErrOtherData = errors.New("the daemon has other data than this space")

	// ErrReplaced is the reason if the data began anew.
	ErrReplaced = fmt.Errorf("%w: the daemons have replaced the data; open the object again", ErrStopped)
)

// A FullError matches ErrFull, and names the limit that was reached.
type FullError string

func (FullError) Is(target error) bool { return target == ErrFull }
func (e FullError) Error() string      { return string(e) }

// Passes reports whether the cause of an error can pass by itself.
func Passes(err error) bool {
	return errors.Is(err, ErrNoMajority) || errors.Is(err, ErrUnknown) || errors.Is(err, ErrStopped)
}

// OutwaitOtherData reports whether a cleanup must be repeated because of ErrOtherData: the space's own data may return.
// It pauses first, because such calls fail at once.
func OutwaitOtherData(ctx context.Context, err error) bool {
	return errors.Is(err, ErrOtherData) && jitter.Sleep(ctx, time.Second)
}
