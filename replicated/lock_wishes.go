// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"evensong/internal/proto/update"
)

// A wish asks the calls of an election to let one of them lead next. It only makes calls give up their own entries, so
// the roster alone decides which call leads. docs/protocol/leases.md has the steps.

// wishMap has the wishes for all elections of a space, so that a program needs only one further copy. It is named like
// a split, because the daemons then protect its entries, and accept them in full data.
const wishMap = update.SplitPrefix + "!handover"

// wishKey is the key of the wish for a leader's term. The name of an election has no slash.
func (r *roster) wishKey(leader ticket) string {
	return fmt.Sprintf("%s/%d", r.object.name, leader.version)
}

// wishes is the program's copy of wishMap. The value of a wish is the key of the successor, in JSON.
type wishes struct {
	*roster
	own sync.Map // has the key of each wish that a call of this program makes
}

// followWishes does not wait for the copy, so that it delays no election. The caller closes it.
func (s *Space) followWishes() *wishes {
	return s.openMap(mapKey{wishMap, "", reflect.TypeFor[wishes]()}, func() openMap {
		w := &wishes{roster: newRoster()}
		w.space = s
		w.object = &object{contents: w, kind: update.Map, name: wishMap}
		if !s.closed {
			s.attach(w.object)
		}
		return w
	}).(*wishes)
}

// Show implements contents. It wakes the calls of only those elections that have a new wish.
func (w *wishes) Show() {
	changes := slices.AppendSeq(slices.Clone(w.changes), maps.Values(w.next))
	w.roster.Show()
	w.space.mu.Lock()
	defer w.space.mu.Unlock()
	for _, wish := range changes {
		election, _, _ := strings.Cut(wish.key, "/")
		r, isOpen := w.space.maps[rosterKey(election, forEntrants)].(*roster)
		if isOpen && !wish.deleted {
			r.mu.Lock()
			r.tellAll()
			r.mu.Unlock()
		}
	}
}

// after returns the wishes for an election that are newer than an entry. The successors of older wishes stand before
// that entry.
func (w *wishes) after(election string, own ticket) (found []ticket) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for e := w.line.Back(); w.err == nil && ticketOf(e).version > own.version; e = e.Prev() {
		name, _, _ := strings.Cut(ticketOf(e).key, "/")
		if name == election {
			found = append(found, ticketOf(e))
		}
	}
	return found
}

// isInTheWay reports whether a waiter stands before the chosen successor.
func (m *entrant) isInTheWay(ctx context.Context, own ticket) bool {
	if m.wishes == nil {
		return false
	}
	for _, wish := range m.wishes.after(m.object.name, own) {
		successor, err := m.fetchSuccessor(ctx, wish)
		if err == nil && own.compare(successor) < 0 { // after a lost connection, the new roster wakes the waiter
			return slices.Contains(m.wishes.after(m.object.name, own), wish) // it may have ended meanwhile
		}
	}
	return false
}

// fetchSuccessor returns the entry that a wish names, or the zero value if that entry or the wish's term has ended. It
// copies only this entry, because all waiters ask at once.
func (m *entrant) fetchSuccessor(ctx context.Context, wish ticket) (ticket, error) {
	key := wish.text()
	if key == "" || len(key) > update.MaxKey {
		return ticket{}, nil
	}
	r, err := m.space.openRosterFor(ctx, m.object.name, fmt.Sprint("wish ", wish.version), key)
	if err != nil {
		return ticket{}, err
	}
	defer r.close()
	leader, _, err := r.first()
	if r.wishKey(leader) != wish.key {
		return ticket{}, err
	}
	successor, _, _, err := r.find(key)
	return successor, err
}

// awaitSuccessor returns the key of a chosen successor as soon as it stands right behind the leader. It returns an
// empty key when ctx ends.
func (m *entrant) awaitSuccessor(ctx context.Context, leader ticket) string {
	key := m.wishKey(leader)
	defer m.wishes.forget(key)
	for ctx.Err() == nil {
		wish, _, changed, err := m.wishes.find(key)
		if err == nil && wish.text() != "" && m.awaitNext(ctx, wish.text(), changed) {
			return wish.text()
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return ""
}

// awaitNext reports whether a key becomes the next one after the leader, before the wish changes or ctx ends. The
// leader copies all entries meanwhile.
func (m *entrant) awaitNext(ctx context.Context, key string, wishChanged <-chan struct{}) bool {
	r, err := m.space.openRoster(ctx, m.object.name)
	for errors.Is(err, ErrNoMajority) && ctx.Err() == nil { // a long lease outlasts this timeout
		r, err = m.space.openRoster(ctx, m.object.name)
	}
	if err != nil {
		return false
	}
	defer r.close()
	for {
		next, changed := r.behind(m.key)
		select {
		case <-wishChanged:
			return false
		default:
		}
		if next.key == key {
			return true
		}
		select {
		case <-changed:
		case <-wishChanged:
		case <-ctx.Done():
			return false
		}
	}
}

// behind returns the entry that follows the entry of a key, and a channel that is closed when any entry changes.
func (r *roster) behind(key string) (next ticket, changed <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.shown[key]
	if e != nil {
		next = ticketOf(e.Next())
	}
	return next, r.signal(anyEntry)
}

// stepBack replaces the entry by a new one at the end of the line. That is one transaction, so that the next HandOver
// finds the program. After an error the old entry can end at any time, so the caller must leave.
func (m *entrant) stepBack(ctx context.Context, own ticket) error {
	next, err := m.space.tryJoin(ctx, m.object.name, []byte(own.value), m.remove()...)
	if err != nil {
		return err
	}
	m.release()
	*m = *next
	return nil
}

// A resignation is the cause with which the context of a leader ends for a wish.
type resignation struct{ successor string }

func (resignation) Error() string { return "the lead is being handed over" }
func (resignation) Unwrap() error { return ErrLost }

// runTerm calls run for the first entry of a lock or an election. It also ends the context of f when a chosen successor
// is next. The entry stays, so the successor cannot lead before f has returned.
func (m *entrant) runTerm(ctx context.Context, s standing, f func(context.Context) error,
) (lost, resigned bool, err error) {
	term, resign := context.WithCancelCause(ctx)
	var heeding sync.WaitGroup
	defer heeding.Wait()
	defer resign(nil)
	if m.wishes != nil {
		heeding.Go(func() {
			successor := m.awaitSuccessor(term, s.own)
			if successor != "" {
				resign(resignation{successor})
			}
		})
	}
	lost, err = m.run(term, s, func(*standing) bool { return true }, func(tenure context.Context) error {
		err := f(tenure)
		resigned = term.Err() != nil && ctx.Err() == nil
		return err
	})
	return lost, resigned, err
}
