// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"evensong/internal/proto/disklog"
)

// StoreState says what a running store does.
type StoreState string

// The states of a store.
const (
	StoreWaiting       StoreState = "waiting"          // for other members, or for an operator
	StoreNeedsTransfer StoreState = "needs a transfer" // and has no donor at the moment
	StoreReceiving     StoreState = "receiving"        // a snapshot
	StoreCatchingUp    StoreState = "catching up"      // with the log, after its opening or a transfer
	StoreReady         StoreState = "ready"
)

var storeStates = map[disklog.State]StoreState{
	disklog.Waiting: StoreWaiting, disklog.NeedsDonor: StoreNeedsTransfer, disklog.Receiving: StoreReceiving,
	disklog.CatchingUp: StoreCatchingUp, disklog.Ready: StoreReady,
}

// StoreStatus is the last report of a running member's store. A busy member reports once a second.
type StoreStatus struct {
	Name, Address string
	State         StoreState
	// Empty says that the store has no data.
	Empty bool
	// Index counts the operations that the store has committed, and Synced those that survive a power failure.
	Index, Synced uint64
	// Lag counts the operations that the member has received, and its store has not committed.
	Lag uint64
	// Received counts the bytes of a snapshot under way.
	Received uint64
	// Stuck is the index of an operation that hangs in Apply, or zero.
	Stuck uint64
	// DiffersFrom names the members whose results put those of this store in doubt.
	DiffersFrom []string
}

// Stores lists the running stores of a [DiskMachine], sorted by name. It needs no open copy. Without one, it
// fetches the whole log from the daemon, so call it rarely.
func (s *Space) Stores(ctx context.Context, machine string) ([]StoreStatus, error) {
	stores, err := s.machines.RunningStores(ctx, machine)
	if err != nil {
		return nil, fmt.Errorf("list the stores of state machine %q: %w", machine, err)
	}
	var list []StoreStatus
	for _, e := range stores {
		list = append(list, StoreStatus{
			Name: e.Name, Address: e.Address, State: storeStates[e.State], Empty: e.IsEmpty, Index: e.Index,
			Synced: e.Synced, Lag: e.Lag, Received: e.Received, Stuck: e.Stuck,
			DiffersFrom: disklog.Disputants(&e, stores),
		})
	}
	slices.SortStableFunc(list, func(a, b StoreStatus) int { return cmp.Compare(a.Name, b.Name) })
	return list, nil
}

// RemoveStore takes a member that is gone for good out of the roster of a [DiskMachine]. The other members then stop
// waiting for it, and the default of [DiskConfig.Copies] follows. While that member's store runs, RemoveStore waits.
// The name enters again if its store becomes ready while a program lists it. Removing a voter does the same for the
// stopped store of that daemon.
//
// If no running store has the data, the error is [ErrLastCopy]. After a recovery, RemoveStore succeeds instead, and
// logs that the removed store may be newer.
func (s *Space) RemoveStore(ctx context.Context, machine, member string) error {
	return s.removeStore(ctx, machine, member, false)
}

// ForceRemoveStore is [Space.RemoveStore] for a member that may have the only copy of acknowledged writes.
func (s *Space) ForceRemoveStore(ctx context.Context, machine, member string) error {
	return s.removeStore(ctx, machine, member, true)
}

func (s *Space) removeStore(ctx context.Context, machine, member string, isForced bool) error {
	err := s.machines.RemoveStore(ctx, machine, member, isForced)
	if errors.Is(err, ErrLastCopy) {
		err = fmt.Errorf("%w. To remove it nevertheless, call ForceRemoveStore", err)
	}
	return prefixed(err, "remove %q from state machine %q", member, machine)
}

// Restore is [DiskObject.Restore] for the copy of a [DiskMachine] that this space has open, or is still opening. So it
// also works while [OpenDiskMachine] waits because an earlier restore has lost its host.
func (s *Space) Restore(ctx context.Context, machine string, r io.Reader) error {
	err := s.machines.Restore(ctx, machine, r)
	return prefixed(err, "restore state machine %q", machine)
}

// SetCopies changes [DiskConfig.Copies] for all members of a [DiskMachine]. The number stays when the roster changes,
// and must not exceed that of the running stores. Zero returns to the default, a majority of the roster.
func (s *Space) SetCopies(ctx context.Context, machine string, copies int) error {
	err := s.machines.SetCopies(ctx, machine, copies)
	return prefixed(err, "set the copies of state machine %q", machine)
}

// AdoptOptions are the options of [Space.AdoptStore].
type AdoptOptions struct {
	// Force adopts the store although it is empty, another store may be newer, or a member is absent.
	Force bool
}

// AdoptStore begins a [DiskMachine] with the store of one member. Call it once, from any program, while the members
// wait in [OpenDiskMachine]. It serves the move from Raft, and the loss of all daemons' data.
// Never call it at each start: after a loss of the log, the first store would then win.
//
// AdoptStore waits until all [DiskConfig.Members] have reported their stores, and returns when the chosen one is ready.
// It fails if another store may be newer, and lists all stores. Any other store with data but no mark may be newer.
// After the daemons have noticed lost updates, it cannot compare a store that their log has not confirmed. It also
// fails if the state machine exists, so call [Space.DeleteMachine] first to replace one.
//
// Empty stores then copy the adopted one. Other stores are refused, and stay untouched: move them aside.
func (s *Space) AdoptStore(ctx context.Context, machine, member string, o AdoptOptions) error {
	err := s.machines.AdoptStore(ctx, machine, member, o.Force)
	return prefixed(err, "adopt the store of %q for state machine %q", member, machine)
}

// SkipOperation makes all stores of a [DiskMachine] skip an operation that stops their copies, or hangs in Apply. The
// error of a copy names the index. SkipOperation needs no open copy, and stops the running ones: open them again.
// Restart each program whose Apply hangs.
//
// It fails if a store is known to have applied the operation, and waits while a running store may still do so. A
// stopped member that has applied it is refused at its next start.
func (s *Space) SkipOperation(ctx context.Context, machine string, index uint64) error {
	err := s.machines.SkipOperation(ctx, machine, index)
	return prefixed(err, "skip operation %d of state machine %q", index, machine)
}
