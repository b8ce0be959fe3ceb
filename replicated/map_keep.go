// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"evensong/internal/proto/update"
	"evensong/internal/shared/jitter"
)

// An update keeps the end of an entry's life. The daemon marks permanent entries in the copy, and they need nothing
// more. For any other entry, the space asks the daemon, and writes the entry again with the same end.

var (
	errOwned = errors.New("the entry ends with another program or with a lease of etcd, and an update cannot keep that; " +
		"let its owner update it, or replace it with Put")
	errCannotKeep = errors.New("the entry has a time to live, and this daemon is too old to keep it; " +
		"upgrade the daemons, or use PutTTL")
	errNotBack = errors.New("the ephemeral entry of this program has not returned yet; try again, or use PutEphemeral")
)

// keepEnd changes the put w so that it keeps the end of the entry with a version. errConflict means that this entry is
// gone. The copy includes that change by then.
func (s *Space) keepEnd(ctx context.Context, o *object, w *update.Write, version uint64, since int) error {
	if version == 0 {
		return s.awaitReturn(ctx, o, w, since)
	}
	if s.ownVersion(w) == version {
		w.Do = update.WriteEphemeral
		return nil
	}
	catchUp := func() error { return s.read(ctx, &call{object: o, since: since}) }
	for {
		l, err := s.askLife(ctx, w, catchUp)
		switch {
		case err != nil:
			return err
		case l.Outcome == "" || l.Outcome == "busy" || l.Outcome == "no majority":
		case l.Outcome != "done" && l.Outcome != "not found":
			return errors.New(l.Text)
		case l.Version != version:
		case l.Owned && s.ownVersion(w) == version: // the space has just restored the entry
			w.Do = update.WriteEphemeral
			return nil
		case l.Owned:
			return errOwned
		case l.TTL == 0:
			return nil
		case l.Keep == nil:
			return errCannotKeep
		case *l.Keep > 0:
			w.Do, w.TTL = update.WriteExpiring, time.Duration(math.Round(*l.Keep*1000))*time.Millisecond
			return nil
		}
		if err := s.pauseAt(ctx, o, w.Key, version, since); err != nil {
			return err
		}
	}
}

// awaitReturn holds back the put of a missing key while an ephemeral entry of this program may return there. The put
// would replace it with a permanent one. errConflict means that the key is back.
func (s *Space) awaitReturn(ctx context.Context, o *object, w *update.Write, since int) error {
	for pauses := time.Duration(0); s.ownVersion(w) != 0; pauses += askPause {
		if pauses >= timeoutTicks*tickTime {
			return errNotBack
		}
		if err := s.pauseAt(ctx, o, w.Key, 0, since); err != nil {
			return err
		}
	}
	return nil
}

// pauseAt waits for askPause if a key still has a version, and otherwise returns errConflict.
func (s *Space) pauseAt(ctx context.Context, o *object, key string, version uint64, since int) error {
	if err := s.read(ctx, &call{object: o, since: since}); err != nil {
		return err
	}
	s.view.RLock()
	present := o.contents.(atomicContents).version(key)
	s.view.RUnlock()
	if present != version {
		return errConflict
	}
	if !jitter.Sleep(ctx, askPause) {
		return ctx.Err()
	}
	return nil
}

// ownVersion returns the version of the ephemeral entry that this program keeps for the key of a write; zero: none.
func (s *Space) ownVersion(w *update.Write) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ephemerals[place{w.Object, w.Key}].version
}

// markKept moves the check of a key behind an update.KeepMark, so that the daemons remember the entry's original end.
func markKept(checks []update.Check, w *update.Write) []update.Check {
	i := slices.IndexFunc(checks, func(c update.Check) bool { return c.Object == w.Object && c.Key == w.Key })
	check := checks[i]
	checks = slices.Delete(checks, i, i+1)
	if !slices.ContainsFunc(checks, func(c update.Check) bool { return c.Key == update.KeepMark }) {
		checks = append(checks, update.Check{Kind: update.Map, Object: w.Object, Key: update.KeepMark})
	}
	return append(checks, check)
}

// askLife asks the daemon how the entry of a write ends.
func (s *Space) askLife(ctx context.Context, w *update.Write, catchUp func() error) (reply, error) {
	s.mu.Lock()
	stale := !s.marksPermanent // a daemon that lags would answer too long a time, but one of 0.8.0 answers none
	s.mu.Unlock()
	request := map[string]any{"do": "get", "space": s.name, "map": w.Object, "key": w.Key, "stale": stale}
	return s.ask(ctx, "the time to live", request, catchUp)
}
