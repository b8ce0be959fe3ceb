// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"context"
	"encoding/json"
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

// show implements contents. It wakes the calls of only those elections that have a new wish.
func (w *wishes) show() {
	changes := slices.AppendSeq(slices.Clone(w.changes), maps.Values(w.next))
	w.roster.show()
	w.space.mu.Lock()
	defer w.space.mu.Unlock()
	for _, wish := range changes {
		election, _, _ := strings.Cut(wish.key, "/")
		r, isOpen := w.space.maps[rosterKey(election)].(*roster)
		if isOpen && !wish.deleted {
			r.mu.Lock()
			r.tellAll()
			r.mu.Unlock()
		}
	}
}

// successor returns the key that the wish for the present term names, or an empty one. The caller holds the lock of the
// election.
func (w *wishes) successor(election *roster) (key string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.shown) == 0 || w.err != nil {
		return ""
	}
	wish := ticketOf(w.shown[election.wishKey(ticketOf(election.line.Front()))])
	_ = json.Unmarshal([]byte(wish.value), &key) // any other value is ignored
	return key
}

// wished returns the entry of the chosen successor, or the zero value, and whether it stands right behind the leader.
func (m *entrant) wished() (successor ticket, isNext bool) {
	if m.wishes == nil {
		return ticket{}, false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	e := m.shown[m.wishes.successor(m.roster)]
	m.hasWish = e != nil
	return ticketOf(e), e != nil && e.Prev() == m.line.Front()
}

// isInTheWay reports whether a waiter stands before the chosen successor.
func (m *entrant) isInTheWay(own ticket) bool {
	successor, _ := m.wished()
	return own.compare(successor) < 0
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
	defer resign(nil)
	heedWish := func(*standing) bool {
		successor, isNext := m.wished()
		if isNext {
			resign(resignation{successor.key})
		}
		return true
	}
	lost, err = m.run(term, s, heedWish, func(tenure context.Context) error {
		err := f(tenure)
		resigned = term.Err() != nil && ctx.Err() == nil
		return err
	})
	return lost, resigned, err
}
