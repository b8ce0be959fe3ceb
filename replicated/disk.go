// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"

	"evensong/client"
	"evensong/internal/proto/disklog"
	"evensong/internal/shared/statecodec"
)

// DiskMachine is a state machine in a store that your program owns, such as an SQLite or bbolt file. [OpenDiskMachine]
// replicates it. The daemons order the operations, and hold only the recent ones, so the state may exceed the memory.
//
// The store keeps a mark, a short text that says which operations it includes. Store it in the same transaction as
// their changes. After a crash, the store must have the data and the mark of one earlier commit.
//
// Apply must be deterministic, as in a [Machine]. An error or a panic in a method stops this program's copy, and no
// other. So return an error for a local fault, such as a full disk. A refusal that depends on the operation, such as a
// violated constraint, must be a result. evensongtest.CheckDiskMachine tests these rules.
//
// An error of Restore or of Freeze's result ends only that transfer, which then starts again. So does a pause of two
// minutes in their reading or writing.
//
// Calls never overlap, except that Sync and the result of Freeze run beside each other, and beside Apply and Commit.
// Sync also runs beside Freeze.
//
// To change the rules while programs run, write the method Version() int, as for a [Machine].
type DiskMachine[Op, R any] interface {
	// Resume drops uncommitted changes, and returns the stored mark. An empty mark says that the store has no data, and
	// may be overwritten. Return [Unmarked] for a store that has data but no mark.
	Resume() (mark string, err error)
	// Apply performs an operation in the open transaction, which it begins if there is none.
	Apply(at Moment, operation Op) (R, error)
	// Commit stores the mark in the open transaction, or in a new one, and commits it. It need not sync.
	Commit(mark string) error
	// Sync makes the last commit or Restore survive a power failure. It must not store uncommitted changes.
	Sync() error
	// Freeze returns at once. Its result runs exactly once, and writes the store with its mark as of the last commit
	// before Freeze. It must return when w fails.
	Freeze() (write func(w io.Writer) error)
	// Restore reads the output of Freeze until io.EOF, and then replaces the store and its mark in one atomic step.
	// After an error, the store must be unchanged. It need not sync.
	Restore(r io.Reader) error
}

// Unmarked is the result of Resume for a store with data from before its replication. Such a store is never
// overwritten. [Space.AdoptStore] begins a state machine with it.
const Unmarked = "unmarked"

// ErrRefused means that the store of a [DiskMachine] must not follow the log. Opening it again does not help until an
// operator has followed the advice in the rest of the error. The error also matches [ErrStopped].
var ErrRefused = disklog.ErrRefused

// DiskObject is the program's copy of a [DiskMachine]. All methods may be called concurrently.
type DiskObject[Op, R any] struct {
	copy       *diskCopy
	operations *statecodec.Operations[Op]
	isKeyed    bool // see mayBeKeyed
	results    results[R]
}

// OpenDiskMachine returns when the store has synced all operations that ended before the call. If the daemons have
// dropped operations that the store lacks, it first copies the store of another member.
//
// A new state machine begins when all [DiskConfig.Members] have called OpenDiskMachine with an empty store. If the
// daemons have no log and a store has data, all members wait for [Space.AdoptStore]. After a recovery or an import of
// the daemons' data, they wait for each other, so that no older store serves in place of a newer one. OpenDiskMachine
// waits as long as ctx allows, and logs the reason. ctx limits only the opening. If a method of the store hangs,
// OpenDiskMachine returns 5 s after the end of ctx, and calls no further method.
//
// OpenDiskMachine refuses a store that belongs to another state machine, has diverged, or has operations that the log
// lacks. The error matches [ErrRefused] and names the remedies, and the store stays untouched. Keep an embedded daemon
// running after a refusal, because the remedies need a quorum.
//
// The voters must keep their data on disk, and the program needs the right to change the space.
func OpenDiskMachine[Op, R any](ctx context.Context, s *Space, name string, store DiskMachine[Op, R], config DiskConfig,
) (*DiskObject[Op, R], error) {
	o := &DiskObject[Op, R]{operations: statecodec.NewOperations[Op](s.codec), isKeyed: mayBeKeyed[Op]()}
	o.results = newResults[struct{}, R](s.codec)
	r := &diskRun{space: s, name: name, config: config, store: store, apply: o.applier(store)}
	r.version = versionOf(store)
	r.shape = shapeOf(r.version, reflect.TypeFor[R]())
	r.outline = o.operations.Outline
	err := r.prepare(statecodec.CheckValues(s.codec, reflect.TypeFor[Op](), reflect.TypeFor[R]()))
	if err == nil {
		s.warnOnce(name, ignoredMethod, statecodec.CheckStoreMethods(reflect.TypeOf(store), reflect.TypeFor[Op]()))
		o.copy, err = r.open(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("open state machine %q: %w", name, err)
	}
	return o, nil
}

// applier returns Apply for encoded operations and results.
func (o *DiskObject[Op, R]) applier(store DiskMachine[Op, R]) applyFunc {
	var strict statecodec.Strict
	return func(at Moment, operation []byte, isOwn bool) (_ result, err error) {
		defer statecodec.Catch(&err)
		var op Op
		err = o.operations.Decode(&strict, operation, &op)
		if err != nil {
			return result{}, fmt.Errorf("this program does not understand it (%w); update the program", err)
		}
		r, err := store.Apply(at, op)
		if err != nil {
			return result{}, err
		}
		return o.results.encode(r, isOwn), nil
	}
}

// Do performs an operation, and returns its result when this program's store has committed it. A nil error means that
// the operation took effect, in all stores at the same place of the order. After [ErrUnknown], it may have. To repeat
// it safely, give it an ID that Apply remembers in the store.
//
// Do waits while this store needs a transfer, and until enough stores have copied an adopted one. While the log is
// full, it waits for 30 s, and then returns [ErrFull]. It returns [errors.ErrUnsupported] if the operation sets a field
// that a running program lacks. Concurrent calls share entries of the log, and transactions of the store.
func (o *DiskObject[Op, R]) Do(ctx context.Context, operation Op) (R, error) {
	return doOperation(ctx, &o.copy.logCopy, o.operations, &o.results, operation, o.isKeyed)
}

// Latest returns when the store has committed all operations, of any program, that ended before the call. Then query
// the store directly: a read transaction that begins afterwards is linearizable. Latest takes no lock, so a long query
// delays no write. With [WithLatest], it usually asks no other host.
func (o *DiskObject[Op, R]) Latest(ctx context.Context) error {
	return o.failure("read", o.copy.explain(o.copy.awaitLatest(ctx)))
}

// SetCopies changes [DiskConfig.Copies] for all members. Call it after you have added stores, or before you remove
// some. It refuses a number above that of the running stores.
func (o *DiskObject[Op, R]) SetCopies(ctx context.Context, copies int) error {
	return o.failure("set the copies of", o.copy.setCopies(ctx, copies))
}

// Upgrade ends the hold of [WithHeldVersion], as [Object.Upgrade] does.
func (o *DiskObject[Op, R]) Upgrade(ctx context.Context) error {
	return o.failure("upgrade", o.copy.upgrade(ctx))
}

func (o *DiskObject[Op, R]) failure(verb string, err error) error {
	if err != nil {
		return fmt.Errorf("%s state machine %q: %w", verb, o.copy.name, err)
	}
	return nil
}

// errCopyClosed is the error of all calls after DiskObject.Close.
var errCopyClosed = fmt.Errorf("the program has closed it: %w", client.ErrClosed)

// Close stops the copy, syncs the store, and returns the error of that. Close the store afterwards. [Space.Close] also
// closes the copy. Both wait for the methods of the store, so these must not call them.
func (o *DiskObject[Op, R]) Close() error {
	o.copy.fail(errCopyClosed)
	<-o.Done()
	return o.failure("close", o.copy.closeError)
}

// Done returns a channel that closes when the copy has stopped, and uses neither the store nor the Streams. A lost
// connection, quorum or right does not stop a copy.
func (o *DiskObject[Op, R]) Done() <-chan struct{} { return o.copy.run.done }

// Err returns nil while the copy runs. Afterwards the error matches [ErrStopped], [ErrSlow] or client.ErrClosed, and
// says what to do. To continue, wait for Done, and call [OpenDiskMachine] with new Streams.
func (o *DiskObject[Op, R]) Err() error {
	err := o.copy.why()
	if err != nil {
		return fmt.Errorf("state machine %q: %w", o.copy.name, err)
	}
	return nil
}

// stopped returns an error that matches ErrStopped, unless it already says how the copy has ended.
func stopped(err error) error {
	if errors.Is(err, ErrStopped) || errors.Is(err, ErrSlow) || errors.Is(err, client.ErrClosed) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrStopped, err)
}
