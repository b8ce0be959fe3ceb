// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"maps"
	"sync"

	"evensong/internal/proto/data"
)

// A roster is the program's copy of the entries of a lock, an election or a split. Each call of [Space.Lock],
// [Space.Lead] or [Space.Split], in any program, has an entry there while it takes part. The entry ends with the call,
// or with the session of its program.
type roster struct {
	space  *Space
	object *object
	next   map[string]ticket // becomes shown; nil: no change. For the goroutine that reads from the daemon

	mu      sync.Mutex
	shown   map[string]ticket // by key
	changed chan struct{}     // closed at the next change
	err     error             // why the copy has ended; nil: it has not
}

// A ticket is the entry of a call. Its key is random, and is never used again.
type ticket struct {
	version uint64 // position of its last change
	value   string
	deleted bool // only in next, against older parts of a copy
}

func newRoster() *roster { return &roster{shown: map[string]ticket{}, changed: make(chan struct{})} }

// openRoster returns when the program has a copy of a roster. The caller closes it.
func (s *Space) openRoster(ctx context.Context, name string) (*roster, error) {
	r := newRoster()
	r.space, r.object = s, &object{contents: r, kind: data.Map, name: name}
	if err := s.open(ctx, r.object); err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

func (r *roster) close() { r.space.drop(r.object) }

// look returns the entries, and a channel that is closed when they change. The caller must not change the map.
func (r *roster) look() (entries map[string]ticket, changed <-chan struct{}, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.shown, r.changed, r.err
}

// token is the fencing token of an entry.
func (r *roster) token(t ticket) (Token, error) {
	r.space.mu.Lock()
	defer r.space.mu.Unlock()
	return newToken(r.space.epoch, t.version), r.object.err
}

// tell wakes all callers that wait for a change. The caller holds the lock.
func (r *roster) tell() {
	close(r.changed)
	r.changed = make(chan struct{})
}

func (r *roster) begin() { r.next = map[string]ticket{} }

func (r *roster) set(key, value []byte, version uint64, deleted bool) {
	if r.next == nil {
		r.next = maps.Clone(r.shown) // callers of look have the old one
	}
	if r.next[string(key)].version < version {
		r.next[string(key)] = ticket{version, string(value), deleted}
	}
}

func (r *roster) show() {
	if r.next == nil {
		return
	}
	maps.DeleteFunc(r.next, func(_ string, t ticket) bool { return t.deleted })
	r.mu.Lock()
	defer r.mu.Unlock()
	r.shown, r.next = r.next, nil
	r.tell()
}

func (r *roster) stop(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.err = err
	r.tell()
}

// first returns the key that holds a lock: the oldest entry. Later entries have higher versions, so a holder stays
// first until its entry ends.
func first(entries map[string]ticket) (holder string) {
	for key, t := range entries {
		if old, ok := entries[holder]; !ok || t.version < old.version || t.version == old.version && key < holder {
			holder = key
		}
	}
	return holder
}
