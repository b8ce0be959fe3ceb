// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"errors"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/shares"
	"evensong/internal/sim/check"
)

// storeStream is a stream of watchers. Like package etcdapi, it has one poll and one request under way at most.
type storeStream struct {
	*storePort
	id       uint64
	pause    time.Duration // between two polls at most
	asking   bool
	watchers []*storeWatcher // by ID, from 1
}

// watcherMemories are so small that a revision often exceeds a batch, and recent batches are soon gone.
var watcherMemories = []int{32 << 10, 128 << 10, 512 << 10, shares.Watchers.Int(shares.Usual)}

// commonRanges let watchers share a feed.
var commonRanges = []data.Keys{{Key: []byte("a"), End: []byte("z")}, {Key: []byte("c"), End: []byte("f")}}

var errSpanTooLarge = errors.New("the events do not fit")

type storeWatcher struct {
	check.StoreWatcher
	store    *check.Store // nil: it is not created, or canceled
	canceled bool         // by the client
}

// watch gives a stream a random request.
func (p *storePort) watch() {
	i := p.r.IntN(3)
	if i >= len(p.streams) {
		i = len(p.streams)
		pause := []time.Duration{time.Millisecond, 400 * time.Millisecond, 20 * time.Millisecond}[i]
		p.streams = append(p.streams, &storeStream{storePort: p, id: uint64(i), pause: pause})
		p.streams[i].poll(nil)
	}
	s := p.streams[i]
	if s.asking {
		return
	}
	r := &dataserver.WatchRequest{Do: dataserver.WatchProgress}
	switch n := p.r.IntN(10); {
	case n < 4 || len(s.watchers) == 0:
		r.Do, r.ID, r.Keys, r.Notify = dataserver.WatchCreate, int64(len(s.watchers)+1), p.keys(), true
		if p.r.IntN(3) > 0 {
			r.Keys = commonRanges[p.r.IntN(len(commonRanges))]
		}
		if p.r.IntN(2) == 0 {
			r.Start = max(p.newest+3-p.r.Int64N(15), 0)
		}
		s.watchers = append(s.watchers, &storeWatcher{
			StoreWatcher: check.StoreWatcher{From: string(r.Key), End: string(r.End), Next: r.Start},
		})
	case n < 5:
		r.Do, r.ID = dataserver.WatchCancel, int64(1+p.r.IntN(len(s.watchers)))
		s.watchers[r.ID-1].canceled = true
	case n < 7:
		s.call(&dataserver.Call{Do: dataserver.CallNotify}, func(*check.Store) {})
		return
	}
	s.asking = true
	s.call(&dataserver.Call{Do: dataserver.CallWatch, Stream: s.id, Watch: r}, func(*check.Store) { s.asking = false })
}

func (s *storeStream) poll(missed error) {
	c := &dataserver.Call{Do: dataserver.CallPoll, Stream: s.id, Missed: missed}
	s.call(c, func(st *check.Store) {
		for i := range c.Notices {
			s.take(st, c.Revision, &c.Notices[i])
		}
		last := &c.Notices[len(c.Notices)-1]
		if last.Span != nil {
			s.takeSpan(last.Span, s.watchers[last.ID-1])
			return
		}
		s.pollLater(nil)
	})
}

func (s *storeStream) pollLater(missed error) {
	if s.isQuiet { // with little memory, a poll has only one revision
		s.pause = time.Millisecond
	}
	s.w.after(s.delay(s.pause), func() { s.poll(missed) })
}

// takeSpan gives a watcher the events of a span, and polls again. Like package etcdapi, it reads a span once for all
// streams.
func (s *storeStream) takeSpan(span *dataserver.Span, w *storeWatcher) {
	events, isRead := s.spans[span.ID]
	switch {
	case isRead:
		s.takeEvents(w, events)
		s.pollLater(nil)
	case s.r.IntN(50) == 0:
		s.pollLater(errSpanTooLarge)
	default:
		s.readSpan(span, w, data.Moment{Revision: span.First}, nil)
	}
}

func (s *storeStream) readSpan(span *dataserver.Span, w *storeWatcher, next data.Moment, events []data.Event) {
	c := &dataserver.Call{Do: dataserver.CallEvents, Span: span, Next: next}
	s.call(c, func(*check.Store) {
		events = append(events, c.Events...)
		switch {
		case c.Err != nil:
			s.pollLater(c.Err)
		case c.Next.Revision <= span.Last:
			s.readSpan(span, w, c.Next, events)
		default:
			s.w.stats.Steps[storeSpans]++
			s.spans[span.ID] = events
			s.takeEvents(w, events)
			s.pollLater(nil)
		}
	})
}

func (s *storeStream) takeEvents(w *storeWatcher, list []data.Event) {
	var events []check.StoreKey
	for i := range list {
		events = append(events, storeKey(&list[i].KeyValue))
	}
	if len(events) > 0 {
		s.w.stats.Steps[storeEvents] += len(events)
		w.store.Events(&w.StoreWatcher, events)
	}
}

// take checks a notice that a store has given at a revision.
func (s *storeStream) take(st *check.Store, revision int64, n *dataserver.Notice) {
	steps := s.w.stats.Steps
	if n.ID == dataserver.AnyWatcher {
		for _, w := range s.watchers {
			if n.Progress && w.store != nil {
				steps[storeProgress]++
				w.store.Progress(&w.StoreWatcher, revision)
			}
		}
		return
	}
	switch w := s.watchers[n.ID-1]; {
	case n.Created:
		w.store = st
		if w.Next == 0 {
			w.Next = revision + 1
		}
	case n.Canceled:
		if !w.canceled && w.store == st && n.Compacted <= w.Next {
			s.w.fail("DATA-14", "%v is canceled at revision %d, but only %d is compacted", w, w.Next, n.Compacted)
		}
		if n.Compacted != 0 {
			steps[storeCanceled]++
		}
		w.store = nil
	case w.store != st:
		s.w.fail("DATA-14", "%v has ended, or is for other data, but gets %+v", w, n)
	case n.Progress:
		steps[storeProgress]++
		st.Progress(&w.StoreWatcher, revision)
	default:
		for _, b := range n.Batches {
			if b.Encoded != nil {
				steps[storeShared]++
			}
			b.Encoded = []byte{}
			s.takeEvents(w, b.Events)
		}
	}
}

// finish requires that all watchers have their events from the daemon's present store.
func (s *storeStream) finish(st *check.Store) {
	if s.asking {
		s.w.fail("DATA-17", "a request of a watcher at %s never ends", s.h.name)
	}
	for _, w := range s.watchers {
		if w.store == st {
			st.Complete(&w.StoreWatcher)
		} else if w.store != nil {
			s.w.fail("DATA-14", "%v is for other data, but is not canceled", w)
		}
	}
}
