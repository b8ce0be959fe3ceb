// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"container/list"
	"context"
	"crypto/rand"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"sync"

	"evensong/internal/proto/update"
)

// A roster is the program's copy of the entries of a lock, an election or a split. Each call of [Space.Lock],
// [Space.Lead] or [Space.Split], in any program, has an entry there while it takes part. The entry ends with the call,
// or with the session of its program.
//
// All calls of a program share one roster for each name. It changes in place, and a change wakes only the calls that it
// concerns. So a waiter costs the same however many wait in its program.
//
// A roster with a prefix needs only the entries whose keys begin with it. The daemon adds a blocker while another entry
// holds the lock, so the cost does not depend on other programs either.
type roster struct {
	space  *Space
	object *object
	prefix string // empty: the roster has all entries

	// For the goroutine that reads from the daemon.
	next    map[string]ticket // a new copy, by key; nil: the roster follows the changes
	changes []ticket          // not shown yet, in their order

	mu      sync.Mutex
	line    list.List                // of tickets, the oldest one first
	shown   map[string]*list.Element // of line, by key
	signals map[string]chan struct{} // by key: closed when that entry changes, or becomes the first one
	err     error                    // why the copy has ended; nil: it has not
	blocker string                   // value of the blocker; empty: the first entry of line holds the lock
}

// anyEntry is the key of the signal for all changes. No entry has this key.
const anyEntry = ""

// blockerKey is the key under which the daemon sends a blocker.
const blockerKey = ""

// prefixLength is the number of random characters that the keys of one program share. Equal prefixes in two programs
// would only cost traffic.
const prefixLength = 8

// A ticket is the entry of a call. Its key is random, and is never used again.
type ticket struct {
	key     string
	version uint64 // position of its last change; zero: there is no such entry
	value   string
	deleted bool // only in next and changes
}

// compare orders tickets by age. Later entries have higher versions, so a holder stays first until its entry ends.
func (t ticket) compare(u ticket) int {
	return cmp.Or(cmp.Compare(t.version, u.version), cmp.Compare(t.key, u.key))
}

// text decodes the value: in a lock or an election the name of the program, and in a wish the key of the successor.
func (t ticket) text() (text string) {
	_ = json.Unmarshal([]byte(t.value), &text) // an operator may have changed it
	return text
}

// ticketOf returns the ticket in an element of a line, which may be nil.
func ticketOf(e *list.Element) ticket {
	if e == nil {
		return ticket{}
	}
	return e.Value.(ticket)
}

func newRoster() *roster {
	return &roster{shown: map[string]*list.Element{}, signals: map[string]chan struct{}{}}
}

func (r *roster) base() *object { return r.object }

// rosterKey identifies a roster of an object. The calls with the same purpose share it.
func rosterKey(name, purpose string) mapKey { return mapKey{name, purpose, reflect.TypeFor[roster]()} }

// forEntrants is the purpose of the roster with the program's own entries.
const forEntrants = "entrants"

// openRoster returns when the program has a copy of all entries, which may be old. The caller closes it.
func (s *Space) openRoster(ctx context.Context, name string) (*roster, error) {
	return s.openRosterFor(ctx, name, "", "")
}

// openOwnRoster is openRoster for a call that takes part. Only the workers of a split need each other's entries.
func (s *Space) openOwnRoster(ctx context.Context, name string) (*roster, error) {
	if !update.HasHolder(name) {
		return s.openRoster(ctx, name)
	}
	return s.openRosterFor(ctx, name, forEntrants, rand.Text()[:prefixLength])
}

// openRosterFor opens the roster for a purpose. If it is open already, it keeps its prefix.
func (s *Space) openRosterFor(ctx context.Context, name, purpose, prefix string) (*roster, error) {
	r := s.openMap(rosterKey(name, purpose), func() openMap {
		r := newRoster()
		r.prefix = prefix
		r.space, r.object = s, &object{contents: r, kind: update.Map, name: name}
		return r
	}).(*roster)
	if err := s.open(ctx, r.object); err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

func (r *roster) close() {
	r.space.mu.Lock()
	defer r.space.mu.Unlock()
	r.space.release(r.object, errClosed)
}

// look returns all entries, and a channel that is closed when they change.
func (r *roster) look() (entries map[string]ticket, changed <-chan struct{}, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	entries = make(map[string]ticket, len(r.shown))
	for key, e := range r.shown {
		entries[key] = ticketOf(e)
	}
	return entries, r.signal(anyEntry), r.err
}

// first returns the entry that holds a lock, and a channel that is closed when any entry changes. If the holder is
// outside the prefix, the ticket has only a version. That version held the lock when the daemon sent the blocker.
func (r *roster) first() (holder ticket, changed <-chan struct{}, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	holder = ticketOf(r.front())
	if r.blocker != "" {
		holder.version, _ = strconv.ParseUint(r.blocker, 10, 64)
	}
	return holder, r.signal(anyEntry), r.err
}

// front returns the element that holds the lock, or nil if line does not have it. The caller holds r.mu.
func (r *roster) front() *list.Element {
	if r.blocker != "" {
		return nil
	}
	return r.line.Front()
}

// find returns the entry of a key, and whether it holds the lock. The channel is closed when the entry changes, or
// becomes the first one. The caller calls forget when it is done with the key.
func (r *roster) find(key string) (own ticket, first bool, changed <-chan struct{}, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.shown[key]
	return ticketOf(e), e != nil && e == r.front(), r.signal(key), r.err
}

// forget frees the signal of a key.
func (r *roster) forget(key string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tell(key)
}

// token is the fencing token of an entry.
func (r *roster) token(t ticket) (Token, error) {
	r.space.mu.Lock()
	defer r.space.mu.Unlock()
	return newToken(r.space.epoch, t.version), r.object.err
}

// signal returns the channel that tell closes for a key. The caller holds the lock.
func (r *roster) signal(key string) <-chan struct{} {
	if r.signals[key] == nil {
		r.signals[key] = make(chan struct{})
	}
	return r.signals[key]
}

// tell wakes the callers that wait for a key. The caller holds the lock.
func (r *roster) tell(key string) {
	c := r.signals[key]
	if c != nil {
		close(c)
		delete(r.signals, key)
	}
}

// tellAll wakes all callers. The caller holds the lock.
func (r *roster) tellAll() {
	for key := range r.signals {
		r.tell(key)
	}
}

func (r *roster) Begin() { r.next, r.changes = map[string]ticket{}, nil }

func (r *roster) Set(key, value []byte, version uint64, deleted bool) {
	t := ticket{string(key), version, string(value), deleted}
	switch {
	case r.next == nil:
		r.changes = append(r.changes, t)
	case r.next[t.key].version < version: // a part can be older than a change that came before it
		r.next[t.key] = t
	}
}

func (r *roster) Show() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next != nil {
		r.line.Init()
		clear(r.shown)
		r.blocker = ""
		r.changes, r.next = slices.SortedFunc(maps.Values(r.next), ticket.compare), nil
		r.tellAll()
	}
	before := r.front()
	for _, t := range r.changes {
		r.apply(t)
	}
	r.changes = nil
	if r.front() != before {
		r.tell(ticketOf(r.front()).key)
	}
	r.tell(anyEntry)
}

// apply applies a change. The place of a ticket is usually at the end of the line. The stand-in for a broken entry has
// that entry's version, and so takes its place. The caller holds the lock.
func (r *roster) apply(t ticket) {
	if t.key == blockerKey && r.prefix != "" {
		r.blocker = t.value // a deletion has none
		return
	}
	old := r.shown[t.key]
	if ticketOf(old).version >= t.version {
		return
	}
	r.tell(t.key)
	if old != nil {
		r.line.Remove(old)
		delete(r.shown, t.key)
	}
	if t.deleted {
		return
	}
	after := r.line.Back()
	for after != nil && ticketOf(after).compare(t) > 0 {
		after = after.Prev()
	}
	if after == nil {
		r.shown[t.key] = r.line.PushFront(t)
	} else {
		r.shown[t.key] = r.line.InsertAfter(t, after)
	}
}

func (r *roster) Stop(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.err = err
	r.tellAll()
}
