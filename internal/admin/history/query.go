// SPDX-License-Identifier: Apache-2.0

package history

import (
	"bytes"
	"encoding/json"
	"slices"
)

// pageBytes bounds a page, so that it fits into an answer to another daemon. A page has at least one event.
const pageBytes = 512 << 10

// About restricts a query to some kinds of events.
type About string

// The subjects of a query. The empty value means everything.
const (
	AboutDaemons About = "daemons" // everything except groups and clients
	AboutClients About = "clients" // groups and clients
)

// Query chooses events.
type Query struct {
	// After is the ID before the first event of the page. Nil: the newest events.
	After *uint64
	Limit int    // at most so many
	Group string // only events of this group; empty: all
	About About
}

// Raw is a Page whose events are JSON.
type Raw struct {
	Daemon string            `json:"daemon"`
	Events []json.RawMessage `json:"events"`
	Next   uint64            `json:"next"`
	More   bool              `json:"more,omitempty"`
}

// Page returns the events that q chooses. news is closed when there are further ones.
func (l *Log) Page(q Query) (p Raw, news <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p = Raw{Daemon: l.daemon, Events: []json.RawMessage{}}
	few, many := l.shelves[0].entries, l.shelves[1].entries
	if q.About == AboutClients {
		few = nil
	}
	if q.About == AboutDaemons {
		many = nil
	}
	// Quotes inside of texts are escaped, so only the field itself looks like this.
	name, _ := json.Marshal(q.Group) // a string never fails
	group := append([]byte(`"group":`), name...)
	size := 0
	// take adds an event, and reports whether another one may fit.
	take := func(e entry) bool {
		if q.Group != "" && !bytes.Contains(e.json, group) {
			return true
		}
		if size += len(e.json); size > pageBytes && len(p.Events) > 0 {
			return false
		}
		p.Events = append(p.Events, e.json)
		return len(p.Events) < q.Limit
	}
	if q.After == nil {
		p.Next = l.last
		newest(few, many, take)
		slices.Reverse(p.Events)
		return p, l.news
	}
	p.Next = max(*q.After, l.last)
	oldest(behind(few, *q.After), behind(many, *q.After), func(e entry) bool {
		n := len(p.Events)
		if take(e) {
			return true
		}
		if p.Next = e.id; len(p.Events) == n { // e did not fit
			p.Next, _ = IDOf(p.Events[n-1])
		}
		p.More = p.Next < l.last
		return false
	})
	return p, l.news
}

// newest passes the events of two shelves to take, the newest one first, until take returns false.
func newest(a, b []entry, take func(entry) bool) {
	for ; len(a)+len(b) > 0; a = a[:len(a)-1] {
		if len(a) == 0 || len(b) > 0 && b[len(b)-1].id > a[len(a)-1].id {
			a, b = b, a
		}
		if !take(a[len(a)-1]) {
			return
		}
	}
}

// oldest is newest in the opposite order.
func oldest(a, b []entry, take func(entry) bool) {
	for ; len(a)+len(b) > 0; a = a[1:] {
		if len(a) == 0 || len(b) > 0 && b[0].id < a[0].id {
			a, b = b, a
		}
		if !take(a[0]) {
			return
		}
	}
}
