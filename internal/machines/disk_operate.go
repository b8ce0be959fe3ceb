// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
	"evensong/internal/shared/jitter"
)

// RunningStores implements replicated.Space.Stores.
func (s *Space) RunningStores(ctx context.Context, machine string) (stores []disklog.Store, err error) {
	err = s.viewStores(ctx, machine, func(l *disklog.Log) { stores = slices.Clone(l.Stores) })
	return stores, err
}

// viewStores calls read with the newest base and entries of a log.
func (s *Space) viewStores(ctx context.Context, machine string, read func(*disklog.Log)) error {
	f := s.followingCopy(machine)
	if f != nil && f.viewLatest(ctx, func() { read(&f.log) }) == nil {
		return nil
	}
	l, _, err := s.viewLog(ctx, machine, withoutOperations)
	if err == nil {
		read(l)
	}
	return err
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
	err := f.object.AwaitLatest(ctx, "")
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
	err = CheckMachineName(machine)
	if err == nil { // for the next copy that the daemon sends
		err = s.host.Follow(update.Counter, machine, "", nil).AwaitLatest(ctx, "")
	}
	if err != nil {
		return nil, 0, err
	}
	p, err := s.read(ctx, update.Log, machine, prefix)
	if err != nil {
		return nil, 0, err
	}
	l = &disklog.Log{DataEpoch: s.host.Status().Epoch}
	for _, key := range slices.Sorted(maps.Keys(p.shown)) { // the operations come last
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
			l.Append(e.version, &o, 0, disklog.DefaultLogBytes)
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
		case ctx.Err() == nil && !errors.Is(err, ErrConflict):
			return err
		}
		if jitter.Sleep(ctx, pause) {
			continue
		}
		if obstacle == nil {
			return ctx.Err()
		}
		return fmt.Errorf("%w: %w", ctx.Err(), obstacle)
	}
}

// AdoptStore implements replicated.Space.AdoptStore.
func (s *Space) AdoptStore(ctx context.Context, machine, member string, isForced bool) error {
	var base disklog.Base
	err := repeat(ctx, diskPause/10, func() (err error) {
		base, err = s.tryAdopting(ctx, machine, member, isForced)
		return err
	})
	if err == nil {
		err = repeat(ctx, diskPause/10, func() error { return s.checkAdopter(ctx, machine, &base) })
	}
	return err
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
	_, err = s.host.Transact(ctx, unchanged(machine, l), beginWrites(machine, l, &base, nil, version))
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

// SkipOperation implements replicated.Space.SkipOperation.
func (s *Space) SkipOperation(ctx context.Context, machine string, index uint64) error {
	return repeat(ctx, diskPause, func() error {
		l, applied, err := s.viewLog(ctx, machine, "")
		if err != nil {
			return err
		}
		base, err := l.Skip(index, applied, rand.Uint64())
		if err != nil {
			return err
		}
		writes := append(base.Writes(machine, l.BasePosition), disklog.Put(machine, update.BornKey, nil))
		_, err = s.host.Transact(ctx, unchanged(machine, l), writes)
		return err
	})
}
