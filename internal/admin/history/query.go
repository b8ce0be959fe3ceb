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
	var shelves []*shelf
	if q.About != AboutClients {
		shelves = append(shelves, &l.shelves[0])
	}
	if q.About != AboutDaemons {
		shelves = append(shelves, &l.shelves[1])
	}
	group := field("group", q.Group)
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
		newest(shelves, take)
		slices.Reverse(p.Events)
		return p, l.news
	}
	p.Next = max(*q.After, l.last)
	oldest(shelves, *q.After, func(e entry) bool {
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

// newest passes the events of shelves to take, the newest one first, until take returns false.
func newest(shelves []*shelf, take func(entry) bool) {
	left := make([][]entry, len(shelves))
	for i, s := range shelves {
		left[i] = s.entries
	}
	for {
		from := -1
		for i, list := range left {
			if len(list) > 0 && (from < 0 || list[len(list)-1].id > left[from][len(left[from])-1].id) {
				from = i
			}
		}
		if from < 0 {
			return
		}
		end := len(left[from]) - 1
		if !take(left[from][end]) {
			return
		}
		left[from] = left[from][:end]
	}
}

// oldest passes the events after an ID to take, the oldest one first, until take returns false.
func oldest(shelves []*shelf, after uint64, take func(entry) bool) {
	left := make([][]entry, len(shelves))
	for i, s := range shelves {
		left[i] = s.entries[s.behind(after):]
	}
	for {
		from := -1
		for i, list := range left {
			if len(list) > 0 && (from < 0 || list[0].id < left[from][0].id) {
				from = i
			}
		}
		if from < 0 || !take(left[from][0]) {
			return
		}
		left[from] = left[from][1:]
	}
}
