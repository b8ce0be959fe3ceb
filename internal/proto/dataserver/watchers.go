// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"evensong/internal/proto/data"
	"evensong/internal/proto/shares"
)

// A watcher of the store is a cursor into its history, and has no queue. A change only marks the watchers of its key as
// behind. Their stream gets the events when its client is ready for them, so a slow client costs little memory.
// watch_feeds.go finds the watchers of a change, and watch_batches.go reads their events.

const (
	// With watcherCost, 64 MiB hold 200,000 watchers of few ranges, or 80,000 of different short keys.
	watcherCost = 320
	// pollLength bounds the notices and the batches of a poll.
	pollLength = 128
	// MaxWatchRequests bounds the requests of a stream that wait for its next poll. A further one gets ErrBusy.
	MaxWatchRequests = pollLength / 2
	// AnyWatcher is the ID of a notice for a whole stream.
	AnyWatcher = -1
)

// usualWatcherBytes is the default memory of all watchers. A further one is refused.
var usualWatcherBytes = shares.Watchers.Int(shares.Usual)

// watchers has all watchers of a daemon.
type watchers struct {
	streams  map[uint64]*watchStream
	feeds    rangeTree[*feed]
	batches  batches
	ready    []*watchStream // they may have notices; the first one is next
	pieces   []*Call        // CallEvents that wait
	notified []*watcher     // those with Notify; some may be gone
	changed  [][]byte       // reused memory
	found    []**feed       // reused memory

	count   int
	bytes   int
	memory  int // bounds bytes
	numbers uint64
	turns   uint64
	work    int // the work left in this turn; other inputs come before the next turn

	store uint64 // ID of the store that the cursors are for
	seen  int64  // watchers that are not behind have all events up to this revision
}

// watchStream has the watchers of one stream of a client.
type watchStream struct {
	watchers      map[int64]*watcher
	queue         []*watcher // they may have notices; the first one is next; some may be gone
	held          []*Batch   // of the last poll
	heldBytes     int
	spanned       *watcher // the last poll has ended with its span
	nextID        int64
	requests      []*Call // that wait; at most MaxWatchRequests
	poll          *Call   // that waits
	pass          Pass    // of the last watcher that was created
	isUnjudged    bool    // see watch_rights.go
	wantsProgress bool
	isReady       bool
}

type watcher struct {
	stream *watchStream
	feed   *feed // nil: the watcher is gone
	id     int64
	start  int64
	next   int64 // revision of its next event, at the earliest
	idleAt int   // its place in feed.idle, unless it is behind

	fragment bool
	isBehind bool
	isQueued bool
	isQuiet  bool // it has had no event since the last CallNotify
	isDue    bool // it gets a notice of progress, unless it gets events
}

func newWatchers() watchers {
	return watchers{
		streams: map[uint64]*watchStream{},
		batches: batches{recent: map[batchKey]*Batch{}},
		memory:  usualWatcherBytes,
		work:    data.ShortWork,
	}
}

// SetWatcherBytes sets the memory of all watchers. Their events can take a quarter of that in addition.
func (m *Machine) SetWatcherBytes(bytes int) { m.watchers.memory = bytes }

func (ws *watchers) handleCall(c *Call, fx *Effects) {
	switch c.Do {
	case CallEvents:
		ws.pieces = append(ws.pieces, c)
	case CallNotify:
		ws.notify()
		fx.end(c, nil, nil)
	case CallHangUp:
		ws.hangUp(ws.stream(c.Stream), fx)
		delete(ws.streams, c.Stream)
		fx.end(c, nil, nil)
	default:
		ws.await(ws.stream(c.Stream), c, fx)
	}
}

// stream returns the stream with a number, which may be new.
func (ws *watchers) stream(number uint64) *watchStream {
	s := ws.streams[number]
	if s == nil {
		s = &watchStream{watchers: map[int64]*watcher{}}
		ws.streams[number] = s
	}
	return s
}

// await lets a request or a poll wait for the turn of its stream.
func (ws *watchers) await(s *watchStream, c *Call, fx *Effects) {
	switch {
	case c.Do == CallWatch && len(s.requests) < MaxWatchRequests:
		s.requests = append(s.requests, c)
	case c.Do == CallPoll && s.poll == nil:
		s.poll = c
		ws.releaseBatches(s)
		if c.Missed == nil {
			s.spanned = nil
		}
	default:
		fx.end(c, nil, fmt.Errorf("%w: the stream has such a call already", ErrBusy))
	}
	ws.markReady(s)
}

func (ws *watchers) releaseBatches(s *watchStream) {
	for _, b := range s.held {
		ws.batches.release(b)
	}
	s.held = shorten(s.held, 0)
	s.heldBytes = 0
}

func (ws *watchers) hangUp(s *watchStream, fx *Effects) {
	for _, id := range slices.Sorted(maps.Keys(s.watchers)) {
		ws.remove(s.watchers[id])
	}
	s.held = slices.Clone(s.held) // the caller may still read the notices of the last poll
	ws.releaseBatches(s)
	for _, c := range append(s.requests, s.poll) {
		if c != nil {
			fx.end(c, nil, ErrUnknown)
		}
	}
	*s = watchStream{}
}

// notify makes a notice of progress due for each watcher with Notify that has had no event since the last time.
func (ws *watchers) notify() {
	ws.dropGone()
	for _, w := range ws.notified {
		if w.isQuiet && w.start <= ws.seen {
			w.isDue = true
			ws.enqueue(w)
		}
		w.isQuiet = true
	}
}

func (ws *watchers) dropGone() {
	ws.notified = slices.DeleteFunc(ws.notified, func(w *watcher) bool { return w.feed == nil })
}

func (ws *watchers) enqueue(w *watcher) {
	if !w.isQueued {
		w.isQueued = true
		w.stream.queue = append(w.stream.queue, w)
		ws.markReady(w.stream)
	}
}

func (ws *watchers) markReady(s *watchStream) {
	isAsked := len(s.requests) > 0 || s.wantsProgress
	hasWork := isAsked || s.isUnjudged || len(s.queue) > 0 || s.spanned != nil
	if hasWork && !s.isReady && s.poll != nil {
		s.isReady = true
		ws.ready = append(ws.ready, s)
	}
}

// turnWork is the work of one turn: data.ShortWork with the default memory.
func (ws *watchers) turnWork() int { return ws.memory / (usualWatcherBytes / data.ShortWork) }

// serve answers the polls of streams that have notices. It reports whether it needs a new turn for more of them.
func (ws *watchers) serve(state *data.State, isNewTurn bool, fx *Effects) bool {
	if isNewTurn {
		ws.work = ws.turnWork()
		ws.turns++
	}
	st := state.Store()
	if len(ws.ready)+len(ws.pieces) == 0 || st == nil || st.Revision() != ws.seen {
		return false
	}
	ws.readPieces(state, fx)
	// Every other turn begins with the newest stream. So a new event does not wait for all streams that catch up.
	newestFirst := isNewTurn && ws.turns%2 == 0
	for newestFirst && len(ws.ready) > 0 && ws.work > 0 {
		last := len(ws.ready) - 1
		s := ws.ready[last]
		ws.ready = slices.Delete(ws.ready, last, last+1)
		ws.serveStream(s, state, fx)
	}
	n := 0
	for ; n < len(ws.ready) && ws.work > 0; n++ {
		ws.serveStream(ws.ready[n], state, fx)
	}
	ws.ready = slices.Delete(ws.ready, 0, n)
	return len(ws.ready) > 0
}

// serveStream ends the poll of a stream if it has notices.
func (ws *watchers) serveStream(s *watchStream, state *data.State, fx *Effects) {
	s.isReady = false
	if s.poll == nil { // it has ended
		return
	}
	st := state.Store()
	notices := s.poll.Notices[:0]
	if s.spanned != nil {
		notices = append(notices, ws.cancelMissed(s.spanned, st, s.poll.Missed))
		s.spanned = nil
	}
	if s.isUnjudged {
		var err error
		notices, err = ws.judge(notices, s, st)
		if err != nil {
			fx.end(s.poll, state, err)
			s.poll = nil
			return
		}
	}
	taken := 0
	for _, c := range s.requests {
		notices = ws.answer(notices, s, c.Watch, st)
		fx.end(c, state, nil)
		taken++
		if c.Watch.Do == WatchProgress { // a later request could change or replace its answer
			break
		}
	}
	ws.work -= taken / 2 // a single request does not hold back the events
	s.requests = append([]*Call(nil), s.requests[taken:]...)
	notices = ws.catchUp(notices, s, st)
	if s.wantsProgress && len(s.queue) == 0 && s.spanned == nil {
		s.wantsProgress = false
		if ws.hasStarted(s) {
			notices = append(notices, Notice{ID: AnyWatcher, Progress: true})
		}
	}
	if len(notices) > 0 {
		s.poll.Notices = notices
		fx.end(s.poll, state, nil)
		s.poll = nil
	}
	ws.markReady(s)
}

// cancelMissed cancels a watcher whose client has missed the events of a span. To the client these count as compacted,
// so it lists the keys again.
func (ws *watchers) cancelMissed(w *watcher, st *data.Store, why error) Notice {
	n := ws.cancelCompacted(w, st)
	if !errors.Is(why, data.ErrCompacted) {
		n.Compacted = max(n.Compacted, w.next)
		n.Reason = why.Error()
	}
	return n
}

func (ws *watchers) cancelCompacted(w *watcher, st *data.Store) Notice {
	ws.remove(w)
	return Notice{ID: w.id, Canceled: true, Compacted: max(st.Compacted(), 1)}
}

// hasRoom reports whether the present poll of a stream can take a further batch.
func (ws *watchers) hasRoom(s *watchStream) bool {
	isShort := len(s.held) < pollLength && s.heldBytes < ws.memory/batchShare
	fits := len(s.held) == 0 || isShort && !ws.isFull(freeBytes)
	return ws.work > 0 && s.spanned == nil && fits
}

// catchUp appends the next notices of the watchers in the queue of a stream.
func (ws *watchers) catchUp(notices []Notice, s *watchStream, st *data.Store) []Notice {
	for len(s.queue) > 0 && len(notices) < pollLength && ws.hasRoom(s) {
		w := s.dequeue()
		ws.work--
		switch {
		case w.feed == nil:
			continue
		case w.isBehind && (w.feed.isLost || w.next < st.Compacted()):
			notices = append(notices, ws.cancelCompacted(w, st))
			continue
		case w.isBehind:
			notices = ws.appendEvents(notices, w, st)
		}
		if w.isBehind {
			w.isQueued = true
			s.queue = append(s.queue, w)
		} else if w.isDue {
			w.isDue = false
			notices = append(notices, Notice{ID: w.id, Progress: true})
		}
	}
	return notices
}

func (s *watchStream) dequeue() *watcher {
	w := s.queue[0]
	w.isQueued = false
	if len(s.queue) == 1 {
		s.queue = shorten(s.queue, 0)
	} else {
		s.queue[0] = nil
		s.queue = s.queue[1:]
	}
	return w
}

// appendEvents appends the next events of a watcher that is behind.
func (ws *watchers) appendEvents(notices []Notice, w *watcher, st *data.Store) []Notice {
	s := w.stream
	f := w.feed
	first := len(s.held)
	var span *Span
	for more := w.next <= f.last; more; more = w.next <= f.last && ws.hasRoom(s) {
		b := ws.nextBatch(st, w)
		ws.work--
		switch {
		case b.isSpan:
			span = &Span{ID: SpanID{b.key, b.next}, First: w.next, Last: b.next - 1, watch: &f.Watch, store: ws.store}
			s.spanned = w
		case len(b.Events) > 0:
			ws.batches.hold(b)
			s.held = append(s.held, b)
			s.heldBytes += b.cost
		}
		w.next = b.next
	}
	if w.next > f.last {
		f.rest(w)
	}
	if len(s.held) > first {
		notices = append(notices, Notice{ID: w.id, Batches: s.held[first:]})
	}
	if span != nil {
		notices = append(notices, Notice{ID: w.id, Span: span, Fragment: w.fragment})
	}
	if len(s.held) > first || span != nil {
		w.isQuiet = false
		w.isDue = false
	}
	return notices
}

// hasStarted reports whether a stream has watchers, and none of them starts in the future.
func (ws *watchers) hasStarted(s *watchStream) bool {
	for _, w := range s.watchers {
		if w.start > ws.seen {
			return false
		}
	}
	return len(s.watchers) > 0
}
