// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"time"
)

// Calls of one program that read and write the same entry would only fail each other's conditions. So they take turns,
// in the order in which they asked, and one wakes at a time. Turns only save work and make it fair: the conditions at
// the daemons keep updates atomic.

// turnTime limits a turn. A call that blocks or keeps failing delays the next call by at most this time.
const turnTime = time.Second

// turns has the lines of calls that wait for entries. The zero value is ready for use.
type turns struct {
	mu    sync.Mutex
	limit time.Duration   // of a turn; zero: none
	lines map[place]*line // none is empty
}

// A line has the seats of the calls that want an entry. The first one has the entry.
type line struct {
	list.List     // of *seat
	writers   int // seats that write
}

// A want is an entry that a call reads.
type want struct {
	place
	writes bool // the call also writes it
}

// A seat is the place of a turn in a line.
type seat struct {
	want
	turn    *turn
	element *list.Element
}

// A turn begins when its seats are first in all their lines. It takes all seats at once, so two turns have the same
// order in all lines, and cannot wait for each other.
type turn struct {
	turns  *turns
	seats  []*seat
	behind int           // seats that are not first
	begun  chan struct{} // closed when the turn begins; nil: it began at once
	timer  *time.Timer   // ends the turn after the limit

	updater updater      // zero: the call is a transaction
	after   *pendingSwap // the previous turn has offered it; final when the turn begins
}

// needsSeat reports whether a want must stand in line. Readers do not delay each other. The caller holds the lock.
func (q *turns) needsSeat(w want) bool {
	l := q.lines[w.place]
	return w.writes || l != nil && l.writers > 0
}

// try returns a turn that has begun; nil: the call would have to wait.
func (q *turns) try(wants ...want) *turn {
	q.mu.Lock()
	defer q.mu.Unlock()
	if slices.ContainsFunc(wants, func(w want) bool { return q.lines[w.place] != nil && q.needsSeat(w) }) {
		return nil
	}
	return q.enter(wants)
}

// take waits for a turn. The caller ends it.
func (q *turns) take(ctx context.Context, u updater, wants ...want) (*turn, error) {
	q.mu.Lock()
	t := q.enter(wants)
	t.updater = u
	q.mu.Unlock()
	if t.begun == nil {
		return t, nil
	}
	select {
	case <-t.begun:
		return t, nil
	case <-ctx.Done():
		t.end()
		return nil, ctx.Err()
	}
}

// enter puts a new turn at the end of its lines. The caller holds the lock.
func (q *turns) enter(wants []want) *turn {
	if q.lines == nil {
		q.lines = map[place]*line{}
	}
	t := &turn{turns: q}
	for _, w := range wants {
		if !q.needsSeat(w) {
			continue
		}
		l := q.lines[w.place]
		if l == nil {
			l = &line{}
			q.lines[w.place] = l
		} else {
			t.behind++
		}
		if w.writes {
			l.writers++
		}
		s := &seat{want: w, turn: t}
		s.element = l.PushBack(s)
		t.seats = append(t.seats, s)
	}
	if t.behind > 0 {
		t.begun = make(chan struct{})
	} else {
		t.begin()
	}
	return t
}

// begin begins a turn. The caller holds the lock.
func (t *turn) begin() {
	if t.turns.limit > 0 && len(t.seats) > 0 {
		t.timer = time.AfterFunc(t.turns.limit, t.end)
	}
	if t.begun != nil {
		close(t.begun)
	}
}

// covers reports whether a turn, which may be nil, has all seats that the wants need.
func (t *turn) covers(wants []want) bool {
	if t == nil {
		return false
	}
	t.turns.mu.Lock()
	defer t.turns.mu.Unlock()
	has := make(map[want]bool, len(t.seats))
	for _, s := range t.seats {
		has[s.want], has[want{place: s.place}] = true, true // a seat that writes also serves a read
	}
	return !slices.ContainsFunc(wants, func(w want) bool { return !has[w] && t.turns.needsSeat(w) })
}

// offer gives a swap to the next call in the line of an Update, and reports whether that call may follow it. The caller
// must then end the turn.
func (t *turn) offer(p *pendingSwap) bool {
	t.turns.mu.Lock()
	defer t.turns.mu.Unlock()
	if len(t.seats) == 0 || t.seats[0].element.Next() == nil {
		return false
	}
	next := t.seats[0].element.Next().Value.(*seat).turn
	if !p.chain.admits(next.updater) {
		return false
	}
	next.after = p
	return true
}

// endReads gives up the entries that a turn only reads.
func (t *turn) endReads() {
	t.turns.mu.Lock()
	defer t.turns.mu.Unlock()
	t.seats = slices.DeleteFunc(t.seats, func(s *seat) bool {
		if !s.writes {
			t.turns.vacate(s)
		}
		return !s.writes
	})
}

// end ends a turn, or the wait for it. The turn may be nil, or have ended before.
func (t *turn) end() {
	if t == nil {
		return
	}
	t.turns.mu.Lock()
	defer t.turns.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
	}
	for _, s := range t.seats {
		t.turns.vacate(s)
	}
	t.seats = nil
}

// vacate takes a seat out of its line, and lets the next one move up. The caller holds the lock.
func (q *turns) vacate(s *seat) {
	l := q.lines[s.place]
	first := l.Front() == s.element
	l.Remove(s.element)
	if s.writes {
		l.writers--
	}
	switch {
	case l.Len() == 0:
		delete(q.lines, s.place)
	case first:
		next := l.Front().Value.(*seat).turn
		next.behind--
		if next.behind == 0 {
			next.begin()
		}
	}
}
