// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"evensong/client"
)

// who is a set of talkers, by their index in talkers.
type who [3]bool

func (w who) size() (n int) {
	for _, in := range w {
		if in {
			n++
		}
	}
	return n
}

// patience is how long a message waits for a talker that should receive it. Then the board shows it without this
// talker.
const patience = 2 * time.Second

// board shows each message and each view once, after the names of the talkers that received it. It keeps the order in
// which the first talker received them.
type board struct {
	p      *printer
	paused func(daemon int) bool

	mu       sync.Mutex
	waiting  []*event  // not shown yet, in an order that fits that of each talker
	audience [3]hearer // by talker
}

// hearer is the board's record of a talker.
type hearer struct {
	private string // name of its session; empty: none
	at      int    // the daemon of the session
}

// event is a message, or a view if from is empty.
type event struct {
	view       client.ViewID
	from, text string
	expected   who // members of the view
	by         who
	past       [3]chapter // the earlier messages of each receiver of a view
	begun      time.Time
}

// chapter has the messages that a talker has received from one view to the next.
type chapter struct {
	from   client.ViewID // zero: the next view is its first one
	came   string        // the members that moved to the next view with it
	count  int
	digest uint64
}

// enter begins the session of a talker.
func (b *board) enter(t int, private string, at int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.audience[t].private, b.audience[t].at = private, at
}

// leave ends the session of a talker.
func (b *board) leave(t int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.audience[t].private = ""
	b.show()
}

// message records that a talker has received a message in a view.
func (b *board) message(t int, v *client.View, from, text string) {
	b.receive(t, v, chapter{}, from, text)
}

// view records that a talker has received a view, with its earlier messages.
func (b *board) view(t int, v *client.View, past chapter) {
	b.receive(t, v, past, "", "new view: "+strings.Join(membersOf(v), ", "))
}

func (b *board) receive(t int, v *client.View, past chapter, from, text string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := len(b.waiting) // index of the events after the last one of this talker
	for next > 0 && !b.waiting[next-1].by[t] {
		next--
	}
	i := slices.IndexFunc(b.waiting[next:], func(e *event) bool { return e.view == v.ID && e.from == from && e.text == text })
	if i < 0 {
		e := &event{view: v.ID, from: from, text: text, begun: time.Now()}
		for k, other := range b.audience {
			e.expected[k] = slices.Contains(v.Members, other.private)
		}
		// A new member can be ahead of the others: its first view comes after this event.
		i = slices.IndexFunc(b.waiting[next:], func(e *event) bool { return e.from == "" && e.expected[t] })
		if i < 0 {
			i = len(b.waiting) - next
		}
		b.waiting = slices.Insert(b.waiting, next+i, e)
	}
	e := b.waiting[next+i]
	e.by[t], e.past[t] = true, past
	b.show()
}

// flush shows the events that wait for a talker with a paused daemon.
func (b *board) flush() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.show()
}

// show writes the events for which no further receiver is expected. The caller holds the lock.
func (b *board) show() {
	for len(b.waiting) > 0 && !b.isAwaited() {
		e := b.waiting[0]
		b.waiting = b.waiting[1:]
		if e.from != "" {
			b.p.show(e.by, e.from+": "+e.text)
			continue
		}
		b.p.show(e.by, e.text+e.sameBefore())
	}
}

// isAwaited reports whether a talker will soon receive the first waiting event. A talker that has received a later
// event will not, because all members of a view receive the same order.
func (b *board) isAwaited() bool {
	e := b.waiting[0]
	if time.Since(e.begun) > patience {
		return false
	}
	for t, h := range b.audience {
		later := func(e *event) bool { return e.by[t] }
		if e.expected[t] && h.private != "" && !b.paused(h.at) && !slices.ContainsFunc(b.waiting, later) {
			return true
		}
	}
	return false
}

// sameBefore compares the messages that the receivers of a view had received before it. Members that come from the same
// view must agree.
func (e *event) sameBefore() string {
	same, mixed := 0, false
	for t := range e.past {
		for u := range t {
			a, b := &e.past[t], &e.past[u]
			switch {
			case !e.by[t] || !e.by[u]:
			case a.from != b.from || a.came != b.came:
				mixed = true // from different sides, or one is a new member
			case *a != *b:
				return ", after DIFFERENT messages. Please report this bug"
			default:
				same = a.count
			}
		}
	}
	switch {
	case mixed || same == 0:
		return ""
	case same == 1:
		return ", after the same message"
	}
	return fmt.Sprintf(", after the same %d messages", same)
}
