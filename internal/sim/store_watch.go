// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"time"

	"evensong/internal/proto/dataserver"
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

type storeWatcher struct {
	check.StoreWatcher
	store    *check.Store // nil: it is not created, or canceled
	canceled bool         // by the client
}

// watch gives a stream a random request.
func (p *storePort) watch() {
	i := p.r.IntN(2)
	if i >= len(p.streams) {
		i = len(p.streams)
		pause := []time.Duration{time.Millisecond, 400 * time.Millisecond}[i]
		p.streams = append(p.streams, &storeStream{storePort: p, id: uint64(i), pause: pause})
		p.streams[i].poll()
	}
	s := p.streams[i]
	if s.asking {
		return
	}
	r := &dataserver.WatchRequest{Do: dataserver.WatchProgress}
	switch n := p.r.IntN(10); {
	case n < 4 || len(s.watchers) == 0:
		r.Do, r.ID, r.Keys, r.Notify = dataserver.WatchCreate, int64(len(s.watchers)+1), p.keys(), true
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
		r.Do = dataserver.WatchNotify
	}
	s.asking = true
	s.call(&dataserver.Call{Do: dataserver.CallWatch, Stream: s.id, Watch: r}, func(*check.Store) { s.asking = false })
}

func (s *storeStream) poll() {
	c := &dataserver.Call{Do: dataserver.CallPoll, Stream: s.id}
	s.call(c, func(st *check.Store) {
		for i := range c.Notices {
			s.take(st, c.Revision, &c.Notices[i])
		}
		s.w.after(s.delay(s.pause), s.poll)
	})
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
		var events []check.StoreKey
		for i := range n.Events {
			events = append(events, storeKey(&n.Events[i].KeyValue))
		}
		steps[storeEvents] += len(events)
		st.Events(&w.StoreWatcher, events)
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
