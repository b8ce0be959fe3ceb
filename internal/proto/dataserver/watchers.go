// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"maps"
	"slices"

	"evensong/internal/proto/data"
)

// A watcher of the store is a cursor into its history, and has no queue. A change only marks the watchers of its key as
// behind. Their stream reads the events when its client is ready for them, so a slow client costs no memory.

const (
	// watcherBytes bounds the memory of all watchers: about 200,000 with short keys. A further one is refused.
	watcherBytes = 64 << 20
	watcherCost  = 320
	// AnyWatcher is the ID of a notice for a whole stream.
	AnyWatcher = -1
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
	// WatchNotify asks for a notice for each watcher with Notify that has had no event since the last such request.
	WatchNotify
)

// A WatchRequest is a request of a stream.
type WatchRequest struct {
	Do WatchVerb
	ID int64
	data.Watch
	Start    int64 // revision of the first events; zero: the next one
	Notify   bool
	Fragment bool // for the notices
}

// A Notice is a message for the client of a stream.
type Notice struct {
	ID                int64
	Created, Canceled bool
	Progress          bool   // the client has all events up to the revision of the call
	Reason            string // why a watcher was not created
	Compacted         int64  // not zero: the watcher is canceled, because the history begins at this revision
	Events            []data.Event
	// Partial says that the last revision is incomplete. The stream's next notice for this ID continues it.
	Partial  bool
	Fragment bool // as requested
}

// Reasons why a watcher is not created. Clients know the first two texts.
const (
	emptyRange      = "mvcc: watcher range is empty"
	duplicateID     = "mvcc: duplicate watch ID provided on the WatchStream"
	negativeStart   = "etcdserver: mvcc: required revision has been compacted"
	tooManyWatchers = "this daemon has too many watchers; cancel some, or use another daemon"
)

// watchers has all watchers of a daemon.
type watchers struct {
	streams map[uint64]*watchStream
	ranges  rangeTree[*watcher]
	found   []**watcher    // reused memory
	ready   []*watchStream // they may have notices
	count   int
	bytes   int
	numbers uint64

	store uint64 // ID of the store that the cursors are for
	seen  int64  // watchers that are not behind have all events up to this revision
}

// watchStream has the watchers of one stream of a client.
type watchStream struct {
	watchers      map[int64]*watcher
	behind        []*watcher // the first one is next; some may be gone
	nextID        int64
	request, poll *Call // that wait
	wantsProgress bool
	isReady       bool
}

type watcher struct {
	WatchRequest
	stream *watchStream
	key    rangeID
	next   data.Moment // of its next event, at the earliest
	last   int64       // not zero: it is behind, and may have events up to this revision
	isGone bool
	isIdle bool // it has had no event since the last WatchNotify
	isLost bool // its cursor is for another store
}

func (w *WatchRequest) cost() int { return watcherCost + 2*(len(w.Key)+len(w.End)) }

func (ws *watchers) handleCall(c *Call, fx *Effects) {
	s := ws.streams[c.Stream]
	if s == nil {
		s = &watchStream{watchers: map[int64]*watcher{}}
		ws.streams[c.Stream] = s
	}
	slot := &s.poll
	if c.Do == CallWatch {
		slot = &s.request
	}
	switch {
	case c.Do == CallHangUp:
		ws.hangUp(s, fx)
		delete(ws.streams, c.Stream)
		fx.end(c, nil, nil)
	case *slot != nil:
		fx.end(c, nil, fmt.Errorf("%w: the stream has such a call already", ErrBusy))
	default:
		*slot = c
		ws.markReady(s)
	}
}

func (ws *watchers) hangUp(s *watchStream, fx *Effects) {
	for _, id := range slices.Sorted(maps.Keys(s.watchers)) {
		ws.remove(s.watchers[id])
	}
	for _, c := range []*Call{s.request, s.poll} {
		if c != nil {
			fx.end(c, nil, ErrUnknown)
		}
	}
	s.request, s.poll = nil, nil
}

func (ws *watchers) markReady(s *watchStream) {
	if !s.isReady && s.poll != nil {
		s.isReady = true
		ws.ready = append(ws.ready, s)
	}
}

// wake notes that a watcher may have events in some revisions.
func (ws *watchers) wake(w *watcher, from, last int64) {
	if w.last == 0 {
		if w.next.Revision > last && !w.isLost {
			return
		}
		w.next.Revision = max(w.next.Revision, from)
		w.stream.behind = append(w.stream.behind, w)
	}
	w.last = max(w.last, last)
	ws.markReady(w.stream)
}

// observe follows the store after an update, or after the daemon has taken another state. changes are those of the
// update, if it lists all.
func (ws *watchers) observe(st *data.Store, changes []data.Change) {
	if st == nil || st.Revision() == ws.seen && st.ID() == ws.store {
		return
	}
	revision, isOther := st.Revision(), st.ID() != ws.store
	switch {
	case ws.count == 0:
	case !isOther && revision < ws.seen: // the daemon applies old entries again
		return
	case !isOther && revision == ws.seen+1 && slices.ContainsFunc(changes, func(c data.Change) bool { return c.InStore() }):
		for i := range changes {
			if c := &changes[i]; c.InStore() {
				ws.found = ws.ranges.containing(ws.found[:0], c.Key)
				for _, w := range ws.found {
					ws.wake(*w, revision, revision)
				}
			}
		}
	default:
		for _, w := range ws.ranges.root.all(nil) {
			(*w).isLost = (*w).isLost || isOther
			ws.wake(*w, ws.seen+1, revision)
		}
	}
	ws.store, ws.seen = st.ID(), revision
}

// serve answers the polls of all streams that have notices.
func (ws *watchers) serve(state *data.State, fx *Effects) {
	st := state.Store()
	if len(ws.ready) == 0 || st == nil || st.Revision() != ws.seen {
		return
	}
	ready := ws.ready
	ws.ready = nil
	for _, s := range ready {
		if s.poll == nil { // it has ended
			continue
		}
		notices := ws.catchUp(s, st)
		if c := s.request; c != nil {
			notices = ws.answer(notices, s, c.Watch)
			s.request = nil
			fx.end(c, state, nil)
		}
		if s.wantsProgress && len(s.behind) == 0 {
			s.wantsProgress = false
			if ws.hasStarted(s) {
				notices = append(notices, Notice{ID: AnyWatcher, Progress: true})
			}
		}
		if len(notices) > 0 || len(s.behind) > 0 {
			s.poll.Notices = notices
			fx.end(s.poll, state, nil)
			s.poll = nil
		}
		s.isReady = false
	}
}

// catchUp returns the next events of the watchers that are behind, with bounded work.
func (ws *watchers) catchUp(s *watchStream, st *data.Store) (notices []Notice) {
	// All streams may be behind at once, so among very many of them each gets fewer events at a time.
	const fewStreams = 256
	most := max(data.ShortWork*fewStreams/max(len(ws.streams), fewStreams), data.ShortWork/16)
	for work := most; work > 0 && len(s.behind) > 0; work-- {
		w := s.behind[0]
		n, continues := Notice{ID: w.ID, Fragment: w.Fragment}, w.next.Index > 0 && !w.isGone
		switch {
		case w.isGone:
		case w.isLost || w.next.Revision < st.Compacted():
			n.Canceled, n.Compacted = true, max(st.Compacted(), 1)
			ws.remove(w)
		default:
			n.Events, w.next = st.Events(&w.Watch, w.next, w.last, &work)
			n.Partial = w.next.Index > 0
			w.isIdle = w.isIdle && len(n.Events) == 0
		}
		if n.Canceled || len(n.Events) > 0 || continues {
			notices = append(notices, n)
		}
		if n.Partial { // it stays first, so the client's stream holds one incomplete revision at most
			break
		}
		s.behind[0], s.behind = nil, s.behind[1:]
		if w.isGone || w.next.Revision > w.last {
			w.last = 0
		} else {
			s.behind = append(s.behind, w)
		}
	}
	return notices
}

// hasStarted reports whether a stream has watchers, and none of them starts in the future.
func (ws *watchers) hasStarted(s *watchStream) bool {
	for _, w := range s.watchers {
		if w.Start > ws.seen {
			return false
		}
	}
	return len(s.watchers) > 0
}

// answer appends the notices for a request.
func (ws *watchers) answer(notices []Notice, s *watchStream, r *WatchRequest) []Notice {
	switch r.Do {
	case WatchCreate:
		return append(notices, ws.create(s, r))
	case WatchCancel:
		if w := s.watchers[r.ID]; w != nil {
			ws.remove(w)
			return append(notices, Notice{ID: r.ID, Canceled: true})
		}
	case WatchProgress:
		s.wantsProgress = true
	case WatchNotify:
		for _, id := range slices.Sorted(maps.Keys(s.watchers)) {
			w := s.watchers[id]
			if w.Notify && w.isIdle && w.last == 0 && w.Start <= ws.seen {
				notices = append(notices, Notice{ID: id, Progress: true})
			}
			w.isIdle = true
		}
	}
	return notices
}

func (ws *watchers) create(s *watchStream, r *WatchRequest) Notice {
	from, end := r.Bounds()
	n := Notice{ID: AnyWatcher, Created: true, Canceled: true}
	switch {
	case r.Start < 0:
		n.Reason = negativeStart
	case end != nil && string(from) >= string(end):
		n.Reason = emptyRange
	case r.ID != 0 && s.watchers[r.ID] != nil:
		n.Reason = duplicateID
	case ws.bytes+r.cost() > watcherBytes:
		n.Reason = tooManyWatchers
	}
	if n.Reason != "" {
		return n
	}
	ws.numbers++
	w := &watcher{WatchRequest: *r, stream: s, key: rangeID{keyRange{string(from), string(end)}, ws.numbers}, isIdle: true}
	for chosen := w.ID != 0; !chosen; s.nextID++ {
		w.ID, chosen = s.nextID, s.watchers[s.nextID] == nil
	}
	s.watchers[w.ID], *ws.ranges.add(w.key) = w, w
	ws.count, ws.bytes = ws.count+1, ws.bytes+w.cost()
	w.next.Revision = ws.seen + 1
	if r.Start != 0 {
		w.next.Revision = r.Start
		ws.wake(w, r.Start, ws.seen)
	}
	return Notice{ID: w.ID, Created: true}
}

func (ws *watchers) remove(w *watcher) {
	w.isGone = true
	delete(w.stream.watchers, w.ID)
	ws.ranges.remove(w.key)
	ws.count, ws.bytes = ws.count-1, ws.bytes-w.cost()
}
