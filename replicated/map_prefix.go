// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"evensong/internal/proto/update"
)

// OpenPrefix is like [OpenMap], but the copy has only the keys that begin with a prefix. So a program needs memory and
// traffic only for its part of a large map. All methods take and return full keys. A read or a write of a key outside
// the prefix is an error, which does not match [ErrNotFound]. The empty prefix opens the whole map.
//
// Each prefix is a copy of its own.
func OpenPrefix[V any](ctx context.Context, s *Space, name, prefix string) (*Map[V], error) {
	m, err := openKeys[V](ctx, s, name, prefix)
	return m, prefixed(err, "open prefix %q of map %q", prefix, name)
}

func checkPrefix(prefix string) error {
	if !utf8.ValidString(prefix) {
		return errors.New("the prefix is not valid UTF-8")
	}
	if len(prefix) > update.MaxKey {
		return fmt.Errorf("the prefix has %d bytes; use at most %d", len(prefix), update.MaxKey)
	}
	return nil
}

// checkInside returns an error for a key that a copy with a prefix cannot have.
func checkInside(prefix, key string) error {
	if strings.HasPrefix(key, prefix) {
		return nil
	}
	return fmt.Errorf("%q is outside the prefix %q with which the program has opened the map", key, prefix)
}

// covers reports whether a key belongs in a copy.
func (o *object) covers(key []byte) bool {
	return len(key) >= len(o.prefix) && string(key[:len(o.prefix)]) == o.prefix
}

// DeletePrefix deletes all keys that begin with a prefix, in one update, and returns their number. The program's copies
// then show the delete. An empty prefix is an error: use [Space.DeleteMap].
func (m *Map[V]) DeletePrefix(ctx context.Context, prefix string) (n int, err error) {
	err = errors.New("the prefix is empty; use DeleteMap to delete all keys")
	if prefix != "" {
		err = cmp.Or(checkPrefix(prefix), checkInside(m.object.prefix, prefix))
	}
	if err == nil {
		n, err = m.space.deleteRange(ctx, m.object, update.DeletePrefix(m.name, prefix))
	}
	if err != nil {
		return 0, m.fail("delete prefix", prefix, err)
	}
	return n, nil
}

// DeleteMap deletes all keys of a map, in one update, and returns their number. The program needs no copy of the map.
// Open copies stay open, and become empty. Deleting a missing map is not an error.
func (s *Space) DeleteMap(ctx context.Context, name string) (n int, err error) {
	err = update.CheckName(name)
	if err == nil {
		n, err = s.deleteRange(ctx, nil, update.DeletePrefix(name, ""))
	}
	return n, prefixed(err, "delete map %q", name)
}

// DeleteAll deletes all maps and counters of the space, in one update. It returns the number of keys and counters. Open
// copies stay open, and become empty. The daemons refuse it while the space has a state machine, or while a program
// takes part in a lock, an election or a split there.
//
// It fails if [Open] got an empty name, which may come from an unset variable. To delete "main", open it by that name.
func (s *Space) DeleteAll(ctx context.Context) (n int, err error) {
	if s.unnamed {
		return 0, fmt.Errorf("delete space: Open got an empty name; to delete %q, open it by that name", s.name)
	}
	n, err = s.deleteRange(ctx, nil, update.DeleteSpace())
	return n, prefixed(err, "delete space %q", s.name)
}

// deleteRange makes a write that deletes a range, and returns the number of deleted keys. o is the caller's copy, or
// nil.
func (s *Space) deleteRange(ctx context.Context, o *object, w update.Write) (int, error) {
	op := &operation{verb: transact, inner: true, writes: []update.Write{w}}
	op.object, op.touchesAll = o, w.Object == ""
	_, err := s.try(ctx, op)
	if err != nil {
		return 0, err
	}
	return int(update.CounterValue(op.answer.value)), nil
}

// deletedBy reports whether a write of deleteRange deletes an entry.
func (p place) deletedBy(w *update.Write) bool {
	return w.Object == "" || w.Object == p.object && strings.HasPrefix(p.key, w.Key)
}
