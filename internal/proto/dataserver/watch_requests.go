// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"cmp"

	"evensong/internal/proto/data"
)

// WatchVerb is the kind of a WatchRequest.
type WatchVerb uint8

// The verbs.
const (
	// WatchCreate adds a watcher. For the ID zero, the stream chooses one.
	WatchCreate WatchVerb = iota + 1
	// WatchCancel ends the watcher with the ID.
	WatchCancel
	// WatchProgress asks for one notice when all watchers of the stream have all their events.
	WatchProgress
)

// A WatchRequest is a request of a stream.
type WatchRequest struct {
	Do WatchVerb
	ID int64
	data.Watch
	Start    int64 // revision of the first events; zero: the next one
	Notify   bool  // see CallNotify
	Fragment bool  // for the notices
	Pass     Pass
	Refusal  error // not nil: the port has refused the watcher
}

// A Notice is a message for the client of a stream.
type Notice struct {
	ID                int64
	Created, Canceled bool
	Progress          bool     // the client has all events up to the revision of the call
	Fragment          bool     // as requested
	Reason            string   // why a watcher was not created, or was canceled
	Refusal           error    // takes the place of Reason if the client lacks the right
	Compacted         int64    // not zero: the watcher is canceled, and can have events only from this revision on
	Batches           []*Batch // valid until the next poll
	// Span is only in the last notice of a poll. The next poll says whether the client has missed its events.
	Span *Span
}

// Reasons why a watcher is not created. Clients know the first three texts.
const (
	emptyRange      = "mvcc: watcher range is empty"
	duplicateID     = "mvcc: duplicate watch ID provided on the WatchStream"
	negativeStart   = "etcdserver: mvcc: required revision has been compacted"
	tooManyWatchers = "this daemon has too many watchers; cancel some, watch shorter keys, or use another daemon"
)

// answer appends the notices for a request.
func (ws *watchers) answer(notices []Notice, s *watchStream, r *WatchRequest, st *data.Store) []Notice {
	switch r.Do {
	case WatchCreate:
		return append(notices, ws.create(s, r, st))
	case WatchCancel:
		if w := s.watchers[r.ID]; w != nil {
			ws.remove(w)
			return append(notices, Notice{ID: r.ID, Canceled: true})
		}
	case WatchProgress:
		s.wantsProgress = true
	}
	return notices
}

func (ws *watchers) create(s *watchStream, r *WatchRequest, st *data.Store) Notice {
	refusal := func(reason string) Notice {
		return Notice{ID: AnyWatcher, Created: true, Canceled: true, Reason: reason}
	}
	from, end := r.Bounds()
	why := cmp.Or(r.Refusal, watchRefusal(&r.Pass, st, r.Keys))
	switch {
	case r.Start < 0:
		return refusal(negativeStart)
	case why != nil:
		return Notice{ID: AnyWatcher, Created: true, Canceled: true, Refusal: why}
	case end != nil && string(from) >= string(end):
		return refusal(emptyRange)
	case r.ID != 0 && s.watchers[r.ID] != nil:
		return refusal(duplicateID)
	}
	f := ws.join(&r.Watch)
	if f == nil {
		return refusal(tooManyWatchers)
	}
	w := &watcher{stream: s, feed: f, id: r.ID, start: r.Start, next: r.Start, fragment: r.Fragment, isQuiet: true}
	for chosen := w.id != 0; !chosen; s.nextID++ {
		w.id = s.nextID
		chosen = s.watchers[w.id] == nil
	}
	s.watchers[w.id] = w
	s.pass = r.Pass
	if r.Start == 0 {
		w.next = ws.seen + 1
	}
	if w.next > ws.seen {
		f.rest(w)
	} else {
		w.isBehind = true
		ws.enqueue(w)
	}
	if r.Notify {
		if len(ws.notified) > 2*ws.count {
			ws.dropGone()
		}
		ws.notified = append(ws.notified, w)
	}
	return Notice{ID: w.id, Created: true}
}

func (ws *watchers) remove(w *watcher) {
	delete(w.stream.watchers, w.id)
	ws.leave(w)
}
