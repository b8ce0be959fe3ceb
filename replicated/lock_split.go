// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"evensong/internal/proto/update"
)

// Split divides work among all programs that call it with the same name. It calls f with a [Share]: f does the work
// whose keys are in this share, until its context ends.
//
// When a program joins or ends, the contexts of all functions end. When all functions have returned, each program gets
// a new share, and Split calls f again. So no two programs work on a key at the same time, and f must return soon when
// its context ends. Work that f has begun and not finished is for the function that gets the key next.
//
// Split returns when f returns before its context has ended, with the error of f. The other programs share the work
// then. Split waits for as long as necessary, even without a quorum.
func (s *Space) Split(ctx context.Context, name string, f func(ctx context.Context, share Share) error) error {
	object, err := rosterName("split", name)
	if err != nil {
		return err
	}
	wrap := func(err error) error { return fmt.Errorf("split %q: %w", name, err) }
	ctx, end, err := s.hold(ctx)
	if err != nil {
		return wrap(err)
	}
	defer end()
	for {
		m, err := s.join(ctx, object, []byte(`"new"`))
		if err == nil {
			var done bool
			done, err = m.work(ctx, f)
			if done {
				return err
			}
		}
		if ctx.Err() != nil {
			return wrap(s.why(ctx))
		}
		if err != nil && !passes(err) {
			return wrap(err)
		}
	}
}

// The members of a split share the work as follows. Each set of members is a membership. When a member sees another
// membership, it first stops its function. Then it writes the name of the new membership into its entry. When all
// entries have this name, no function of an earlier membership runs, and the new shares begin.
//
// The key of a member is never used again. So when a member has left, no membership with it returns.

// work calls f with one share after the other, until the entry ends. done means that f has returned by itself. Then it
// removes the entry, also if f panics.
func (m *entrant) work(ctx context.Context, f func(context.Context, Share) error) (done bool, err error) {
	defer m.leave(ctx)
	m.splits = true
	for ctx.Err() == nil {
		s := m.standing()
		if s.ended {
			return false, nil
		}
		membership, share, ready := divide(s.entries, m.key)
		switch {
		case s.own.value != membership:
			check := []update.Check{{Kind: update.Map, Object: m.object.name, Key: m.key, Version: s.own.version}}
			_, err := m.space.transact(ctx, check, m.put([]byte(membership)))
			if err != nil && !errors.Is(err, errConflict) {
				return false, err
			}
		case ready && time.Now().Before(s.until):
			same := func(s *standing) bool {
				now, _, _ := divide(s.entries, m.key)
				return now == membership
			}
			over, err := m.run(ctx, s, same, func(ctx context.Context) error { return f(ctx, share) })
			if !over {
				return true, err
			}
		default:
			s.wait(ctx, time.Time{})
		}
	}
	return false, nil
}

// divide names the membership in the entries of a split, and returns the share of the member with this key. ready means
// that all members have stopped their functions of other memberships.
func divide(entries map[string]ticket, key string) (membership string, share Share, ready bool) {
	members := slices.Sorted(maps.Keys(entries))
	h := sha256.New()
	for _, m := range members {
		fmt.Fprintf(h, "%q", m)
	}
	name, _ := json.Marshal(fmt.Sprintf("%x", h.Sum(nil)[:16])) // JSON, so that "evensong kv list" prints it
	membership = string(name)
	ready = true
	for _, t := range entries {
		ready = ready && t.value == membership
	}
	return membership, Share{Rank: slices.Index(members, key), Count: len(members)}, ready
}
