// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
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
	stores, err := s.runningStores(ctx, machine)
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

func (s *Space) runningStores(ctx context.Context, machine string) (stores []disklog.Store, err error) {
	f := s.followingCopy(machine)
	if f != nil && f.viewLatest(ctx, func() { stores = slices.Clone(f.log.Stores) }) == nil {
		return stores, nil
	}
	l, _, err := s.viewLog(ctx, machine, withoutOperations)
	if err != nil {
		return nil, err
	}
	return l.Stores, nil
}

// followingCopy returns a copy of the space that has the log of a machine, or nil.
func (s *Space) followingCopy(machine string) (found *diskCopy) {
	for _, user := range s.storeUsers.Range {
		r, ok := user.(*diskRun)
		if !ok || r.name != machine {
			continue
		}
		f := r.current.Load()
		f.view(func() {
			if f.log.BaseVersion != 0 {
				found = f
			}
		})
	}
	return found
}

// viewLatest is view with a log that is as new as this call. It does not wait for the store.
func (f *diskCopy) viewLatest(ctx context.Context, read func()) error {
	err := f.space.latest(ctx, f.object)
	if err != nil {
		return err
	}
	f.awaitFollow()
	f.view(read)
	return f.why()
}

// withoutOperations is the prefix of the other keys of a log.
const withoutOperations = "!"

// viewLog reads those entries of a log whose keys have a prefix. applied is the highest index that the sender of an
// operation had committed.
func (s *Space) viewLog(ctx context.Context, machine, prefix string) (l *disklog.Log, applied uint64, err error) {
	err = checkMachineName(machine)
	if err == nil {
		err = s.latest(ctx, &object{kind: update.Counter, name: machine}) // for the next copy that the daemon sends
	}
	if err != nil {
		return nil, 0, err
	}
	p, err := s.readLog(ctx, machine, prefix)
	if err != nil {
		return nil, 0, err
	}
	l = &disklog.Log{DataEpoch: s.dataEpoch()}
	for _, key := range sortedKeys(p.shown) { // the operations come last
		e := p.shown[key]
		var o update.Envelope
		switch {
		case e.value == nil:
		case key == update.BaseKey && string(e.value) == update.Importing:
			err = errImporting
		case key[0] == withoutOperations[0]:
			err = l.Set(key, e.value, e.version)
		case e.version > l.BasePosition:
			o, err = update.ParseEnvelope(e.value)
			l.Append(e.version, &o, 0, defaultLogBytes)
			applied = max(applied, o.Seen)
		}
		if err != nil {
			return nil, 0, err
		}
	}
	return l, applied, nil
}

// repeat calls attempt until it has no obstacle that can end by itself. If ctx ends first, the error names it.
func repeat(ctx context.Context, pause time.Duration, attempt func() error) error {
	var obstacle error
	for {
		err := attempt()
		_, isPending := errors.AsType[disklog.Pending](err)
		switch {
		case isPending:
			obstacle = err
		case err == nil || errors.Is(err, ErrUnknown):
			return err
		case ctx.Err() == nil && !errors.Is(err, errConflict):
			return err
		}
		if sleep(ctx, pause) {
			continue
		}
		if obstacle == nil {
			return ctx.Err()
		}
		return fmt.Errorf("%w: %w", ctx.Err(), obstacle)
	}
}

// AdoptOptions are the options of [Space.AdoptStore].
type AdoptOptions struct {
	// Force adopts the store although it is empty, another store may be newer, or a member is absent.
	Force bool
}

// AdoptStore begins a [DiskMachine] with the store of one member. Call it once, from any program, while the members
// wait in [OpenDiskMachine]. It serves the move from Raft, the restore of a backup, and the loss of all daemons' data.
// Never call it at each start: after a loss of the log, the first store would then win.
//
// AdoptStore waits until all [DiskConfig.Members] have reported their stores, and returns when the chosen one is ready.
// It fails if another store may be newer, and lists all stores. Any other store with data but no mark may be newer.
// It also fails if the state machine exists, so call [Space.DeleteMachine] first to replace one.
//
// Empty stores then copy the adopted one. Other stores are refused, and stay untouched: move them aside.
func (s *Space) AdoptStore(ctx context.Context, machine, member string, o AdoptOptions) error {
	var base disklog.Base
	err := repeat(ctx, diskPause/10, func() (err error) {
		base, err = s.tryAdopting(ctx, machine, member, o.Force)
		return err
	})
	if err == nil {
		err = repeat(ctx, diskPause/10, func() error { return s.checkAdopter(ctx, machine, &base) })
	}
	if err != nil {
		return fmt.Errorf("adopt the store of %q for state machine %q: %w", member, machine, err)
	}
	return nil
}

func (s *Space) tryAdopting(ctx context.Context, machine, member string, isForced bool) (disklog.Base, error) {
	l, _, err := s.viewLog(ctx, machine, withoutOperations)
	if err != nil {
		return disklog.Base{}, err
	}
	base, chosen, err := l.Adopt(member, isForced, rand.Uint64())
	if err != nil {
		return base, err
	}
	version := chosen.Version // a backup keeps its hold
	if chosen.Mark.ID == 0 {
		version = leastVersion(l.Stores)
	}
	_, err = s.transact(ctx, unchanged(machine, l), beginWrites(machine, l, &base, version))
	return base, err
}

// checkAdopter returns nil once an adopted store has synced the first mark of its log.
func (s *Space) checkAdopter(ctx context.Context, machine string, base *disklog.Base) error {
	l, _, err := s.viewLog(ctx, machine, withoutOperations)
	switch {
	case err != nil:
		return fmt.Errorf("%w: the log has begun: %w", ErrUnknown, err)
	case l.Base.ID != base.ID:
		return errors.New("another program has deleted the state machine meanwhile")
	case l.Base.Adopter == 0 || len(disklog.Durable(base, l.Stores)) > 0:
		return nil
	case slices.ContainsFunc(l.Stores, func(e disklog.Store) bool { return e.Run() == base.Adopter }):
		return disklog.Pending("the log has begun, but the store has not synced yet")
	}
	return errors.New("the member has stopped meanwhile; start it. If it is refused, delete the state machine, and " +
		"adopt its store again")
}

// SkipOperation makes all stores of a [DiskMachine] skip an operation that stops their copies, or hangs in Apply. The
// error of a copy names the index. SkipOperation needs no open copy, and stops the running ones: open them again.
// Restart each program whose Apply hangs.
//
// It fails if a store is known to have applied the operation, and waits while a running store may still do so. A
// stopped member that has applied it is refused at its next start.
func (s *Space) SkipOperation(ctx context.Context, machine string, index uint64) error {
	err := repeat(ctx, diskPause, func() error {
		l, applied, err := s.viewLog(ctx, machine, "")
		if err != nil {
			return err
		}
		base, err := l.Skip(index, applied, rand.Uint64())
		if err != nil {
			return err
		}
		writes := append(baseWrites(machine, &base, l.BasePosition), putInLog(machine, update.BornKey, nil))
		_, err = s.transact(ctx, unchanged(machine, l), writes)
		return err
	})
	if err != nil {
		return fmt.Errorf("skip operation %d of state machine %q: %w", index, machine, err)
	}
	return nil
}

func (f *diskCopy) setCopies(ctx context.Context, copies int) error {
	return repeat(ctx, diskPause/10, func() error {
		var checks []update.Check
		var writes []update.Write
		var running int
		err := f.viewLatest(ctx, func() {
			base := f.log.Base
			base.Copies, running = copies, len(f.log.StoresWith(f.own))
			checks, writes = sameBase(f.name, &f.log), baseWrites(f.name, &base, f.log.BasePosition)
		})
		if err != nil {
			return err
		}
		if copies < 1 || copies > running {
			return fmt.Errorf("%d stores run, so use 1 to %d copies, and not %d", running, running, copies)
		}
		return f.transact(ctx, checks, writes)
	})
}
