// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"evensong/internal/machines"
	"evensong/internal/proto/disklog"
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
// An error of Restore or of Freeze's result ends only that transfer, backup or restore. So does a pause of two minutes
// in their reading or writing. A transfer then starts again.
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

// ErrLastCopy is the refusal to remove a member without which too few stores would have the data of a [DiskMachine].
var ErrLastCopy = disklog.ErrLastCopy

// DiskObject is the program's copy of a [DiskMachine]. All methods may be called concurrently.
type DiskObject[Op, R any] struct {
	core *machines.DiskObject[Op, R]
}

// OpenDiskMachine returns when the store has synced all operations that ended before the call. If the daemons have
// dropped operations that the store lacks, it first copies the store of another member. Unless the log proves that it
// includes the old store, that store is first saved as a backup in [DiskConfig.Dir].
//
// A new state machine begins when all [DiskConfig.Members] have called OpenDiskMachine with an empty store. If the
// daemons have no log and a store has data, all members wait for [Space.AdoptStore]. After a recovery of the daemons'
// data, or an import of the log, they wait for each other, so that no older store serves in place of a newer one.
// OpenDiskMachine waits as long as ctx allows, and logs the reason. ctx limits only the opening. If a method of the
// store hangs, OpenDiskMachine returns 5 s after the end of ctx, and calls no further method.
//
// It also waits while a restore has lost its host. To restore a backup meanwhile, call [Space.Restore].
//
// OpenDiskMachine refuses a store that belongs to another state machine, has diverged, or has operations that the log
// lacks. The error matches [ErrRefused] and names the remedies, and the store stays untouched. Keep an embedded daemon
// running after a refusal, because the remedies need a quorum.
//
// The voters must keep their data on disk, and the program needs the right to change the space.
func OpenDiskMachine[Op, R any](ctx context.Context, s *Space, name string, store DiskMachine[Op, R], config DiskConfig,
) (*DiskObject[Op, R], error) {
	o := new(DiskObject[Op, R])
	err := cmp.Or(machines.CheckMachineName(name), config.complete())
	if err == nil {
		apply := func(at machines.Moment, operation Op) (R, error) { return store.Apply(Moment(at), operation) }
		o.core, err = machines.OpenDisk(ctx, s.machines, name, store, apply, machines.DiskConfig{
			Name: config.Name, Members: config.Members, Listener: config.Streams, Dial: config.Streams.Dial,
			ListMembers: config.ListMembers, Dir: config.Dir, Copies: config.Copies, LogBytes: config.LogBytes,
		})
	} else if config.Streams != nil {
		_ = config.Streams.Close()
	}
	if err != nil {
		return nil, fmt.Errorf("open state machine %q: %w", name, err)
	}
	return o, nil
}

// Do performs an operation, and returns its result when this program's store has committed it. A nil error means that
// the operation took effect, in all stores at the same place of the order. After [ErrUnknown], it may have. To repeat
// it safely, give it an ID that Apply remembers in the store.
//
// Do waits while this store needs a transfer, and until enough stores have copied an adopted one. While the log is
// full, it waits for the slower stores, and returns [ErrFull] after 30 s without their progress. It returns
// [errors.ErrUnsupported] if the operation sets a field that a running program lacks. Concurrent calls share entries of
// the log, and transactions of the store.
func (o *DiskObject[Op, R]) Do(ctx context.Context, operation Op) (R, error) {
	return o.core.Do(ctx, operation)
}

// Latest returns when the store has committed all operations, of any program, that ended before the call. Then query
// the store directly: a read transaction that begins afterwards is linearizable. Latest takes no lock, so a long query
// delays no write. With [WithLatest], it usually asks no other host.
func (o *DiskObject[Op, R]) Latest(ctx context.Context) error { return o.core.Latest(ctx) }

// Backup writes the state to w, with all operations that ended before the call. It uses the store's Freeze, so writes
// continue meanwhile. The backup has its length and checksums, so Restore refuses one that is incomplete or damaged.
//
// Backup fails if w takes no byte for two minutes. It returns only when w.Write has returned.
func (o *DiskObject[Op, R]) Backup(ctx context.Context, w io.Writer) error {
	return o.core.Backup(ctx, w)
}

// Restore replaces the state of all members by the output of [DiskObject.Backup], which may come from another cluster.
// Call it at any one member. It returns when [DiskConfig.Copies] stores have synced the backup. No Latest that begins
// afterwards shows the replaced state. The other members copy the backup by themselves, also after an absence.
//
// While this member reads r, the others continue. From the end of r, Do and Latest wait at all members. A concurrent Do
// takes effect before the restore or after it, or fails. Restore fails if r yields no byte for two minutes. It returns
// only when r.Read has returned.
//
// An error means that the state is unchanged, unless it matches [ErrUnknown]. The members then still end with either
// the old state or the backup. If this member is lost meanwhile, they wait for its return, or for a Restore at another
// member. Restore returns [errors.ErrUnsupported] while a running program is too old for it or for the backup.
func (o *DiskObject[Op, R]) Restore(ctx context.Context, r io.Reader) error {
	return o.core.Restore(ctx, r)
}

// SetCopies is [Space.SetCopies] for this state machine.
func (o *DiskObject[Op, R]) SetCopies(ctx context.Context, copies int) error {
	return o.core.SetCopies(ctx, copies)
}

// Upgrade ends the hold of [WithHeldVersion], as [Object.Upgrade] does.
func (o *DiskObject[Op, R]) Upgrade(ctx context.Context) error { return o.core.Upgrade(ctx) }

// Close stops the copy, syncs the store, and returns the error of that. Close the store afterwards. [Space.Close] also
// closes the copy. Both wait for the methods of the store, so these must not call them.
func (o *DiskObject[Op, R]) Close() error { return o.core.Close() }

// Done returns a channel that closes when the copy has stopped, and uses neither the store nor the Streams. A lost
// connection, quorum or right does not stop a copy.
func (o *DiskObject[Op, R]) Done() <-chan struct{} { return o.core.Done() }

// Err returns nil while the copy runs. Afterwards the error matches [ErrStopped], [ErrSlow] or client.ErrClosed, and
// says what to do. To continue, wait for Done, and call [OpenDiskMachine] with new Streams.
func (o *DiskObject[Op, R]) Err() error { return o.core.Err() }

// LatestKey is [DiskObject.Latest] for a query that looks only at the data of a key. It waits for the operations that
// name this key or none: see [Keyed]. Do not use it with free SQL, triggers or cascades, which change rows that no key
// names.
func (o *DiskObject[Op, R]) LatestKey(ctx context.Context, key string) error {
	return o.core.LatestKey(ctx, key)
}
