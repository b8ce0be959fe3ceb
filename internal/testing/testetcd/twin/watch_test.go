// SPDX-License-Identifier: Apache-2.0

package twin

import (
	"maps"
	"math"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// maxWatchers bounds the watchers of a stream.
const maxWatchers = 6

// watchStream is one stream to each side.
type watchStream struct {
	sides    [2]*watchSide
	watchers map[int64]*pb.WatchCreateRequest
}

type watchSide struct {
	w        *twins
	side     int
	stream   pb.Watch_WatchClient
	received chan *pb.WatchResponse
	err      error                     // why received is closed
	events   map[int64][]*mvccpb.Event // by watcher; not yet compared
	complete map[int64]int64           // by watcher: the revision of the last answer that was no fragment
}

func (w *twins) openStream() *watchStream {
	s := &watchStream{watchers: map[int64]*pb.WatchCreateRequest{}}
	for side, conn := range w.conns {
		ctx := w.t.Context()
		stream, err := pb.NewWatchClient(conn).Watch(ctx)
		if err != nil {
			w.t.Fatal(err)
		}
		// The channel is short, so the servers also meet a client that is slow.
		ws := &watchSide{w: w, side: side, stream: stream, received: make(chan *pb.WatchResponse, 8)}
		ws.events, ws.complete = map[int64][]*mvccpb.Event{}, map[int64]int64{}
		s.sides[side] = ws
		go func() {
			defer close(ws.received)
			for ws.err == nil {
				var r *pb.WatchResponse
				if r, ws.err = stream.Recv(); ws.err == nil {
					select {
					case ws.received <- r:
					case <-ctx.Done():
					}
				}
			}
		}()
	}
	return s
}

func (s *watchSide) send(r *pb.WatchRequest) {
	if err := s.stream.Send(r); err != nil {
		s.w.t.Fatalf("watch: %s: %v", sideNames[s.side], err)
	}
}

func isProgress(r *pb.WatchResponse) bool { return len(r.Events) == 0 && !r.Created && !r.Canceled }

// next returns the next answer without events, and keeps the events before it. After the time limit it returns nil.
func (s *watchSide) next(limit time.Duration) *pb.WatchResponse {
	for timeout := time.After(limit); ; {
		select {
		case r, open := <-s.received:
			if !open {
				s.w.t.Fatalf("watch: %s: %v", sideNames[s.side], s.err)
			}
			if len(r.Events) == 0 {
				return r
			}
			s.take(r)
		case <-timeout:
			return nil
		}
	}
}

// take checks the frame of an answer with events, and keeps these.
func (s *watchSide) take(r *pb.WatchResponse) {
	id, first, last := r.WatchId, r.Events[0].Kv.ModRevision, r.Events[len(r.Events)-1].Kv.ModRevision
	if first <= s.complete[id] || last > r.Header.Revision || r.Created || r.Canceled || r.CompactRevision != 0 {
		s.w.t.Fatalf("events: %s after revision %d: %s", sideNames[s.side], s.complete[id], show(r))
	}
	if !r.Fragment {
		s.complete[id] = last
	}
	s.events[id] = append(s.events[id], r.Events...)
}

// notice returns the next answer without events. It skips etcd's answers to the repeated requests of settle.
func (s *watchSide) notice() *pb.WatchResponse {
	for {
		r := s.next(patience)
		if r == nil {
			s.w.t.Fatalf("notice: %s does not answer", sideNames[s.side])
		}
		if s.side != etcd || !isProgress(r) {
			return r
		}
	}
}

// progress asks for the progress of the stream, and returns the answer for the present revision.
func (s *watchSide) progress() *pb.WatchResponse {
	s.send(progressRequest)
	if s.side != etcd {
		return s.notice()
	}
	for began := time.Now(); time.Since(began) < patience; {
		r := s.next(10 * time.Millisecond)
		if r == nil {
			s.send(progressRequest)
		} else if !isProgress(r) || r.Header.Revision == s.w.revision {
			return r
		}
	}
	s.w.t.Fatal("etcd reports no progress")
	return nil
}

var progressRequest = &pb.WatchRequest{
	RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}},
}

func cancelRequest(id int64) *pb.WatchRequest {
	return &pb.WatchRequest{
		RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}},
	}
}

func (w *twins) send(s *watchStream, r *pb.WatchRequest) {
	w.requests++
	s.sides[etcd].send(r)
	s.sides[evensong].send(r)
}

// expect takes an answer from each side, and fails unless they are equal.
func (w *twins) expect(s *watchStream, r proto.Message, take func(*watchSide) *pb.WatchResponse) *pb.WatchResponse {
	w.t.Helper()
	want, got := w.normalize(r, take(s.sides[etcd])), w.normalize(r, take(s.sides[evensong]))
	if !proto.Equal(want, got) {
		w.t.Fatalf("notice: request %d: %s\n    etcd: %s\nEvensong: %s", w.requests, show(r), show(want), show(got))
	}
	return want.(*pb.WatchResponse)
}

func (w *twins) watchStep(s *watchStream) {
	ids := slices.Sorted(maps.Keys(s.watchers))
	switch n := w.IntN(20); {
	case n == 0: // these get no answer
		w.send(s, pick(w.Rand, &pb.WatchRequest{}, cancelRequest(-1), cancelRequest(1<<40)))
	case n == 1:
		w.askInVain(s)
	case len(ids) >= maxWatchers || n < 4 && len(ids) > 0:
		w.settle()
		for _, id := range ids {
			if w.oneIn(2) {
				w.cancel(s, id)
			}
		}
	default:
		w.create(s, w.watchRequest())
	}
}

// create returns the ID of the new watcher.
func (w *twins) create(s *watchStream, c *pb.WatchCreateRequest) int64 {
	w.send(s, &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: c}})
	r := w.expect(s, c, (*watchSide).notice)
	switch {
	case r.Canceled:
		w.outcomes["watcher refused: "+r.CancelReason]++
	case c.StartRevision > 0 && c.StartRevision < w.compacted:
		w.expect(s, c, (*watchSide).notice)
		s.sides[etcd].send(cancelRequest(r.WatchId))
		s.sides[etcd].notice()
		w.outcomes["watcher compacted"]++
	default:
		s.watchers[r.WatchId] = c
		w.outcomes["watcher created"]++
	}
	return r.WatchId
}

// cancel ends a watcher that has no events on their way.
func (w *twins) cancel(s *watchStream, id int64) {
	w.send(s, cancelRequest(id))
	w.expect(s, cancelRequest(id), (*watchSide).notice)
	delete(s.watchers, id)
	for _, side := range s.sides {
		delete(side.complete, id)
	}
}

// askInVain asks for progress without watchers, or while one starts in the future. An answer of Evensong would take the
// place of the next notice.
func (w *twins) askInVain(s *watchStream) {
	w.settle()
	if len(s.watchers) == 0 {
		w.send(s, progressRequest)
	}
	id := w.create(s, &pb.WatchCreateRequest{Key: w.key(), StartRevision: pick(w.Rand, w.revision+1, math.MaxInt64)})
	w.send(s, progressRequest)
	w.cancel(s, id)
}

// settle waits until all watchers have all events, and compares these. It first writes until every watcher has started.
// The new revision also tells etcd's progress answer from those to earlier requests.
func (w *twins) settle() {
	last := w.revision + 1
	for _, s := range w.streams {
		for _, c := range s.watchers {
			last = max(last, c.StartRevision)
		}
	}
	for w.revision < last {
		w.put(&pb.PutRequest{Key: pick(w.Rand, w.keys...), Value: w.value()})
	}
	for _, s := range w.streams {
		if len(s.watchers) > 0 {
			w.requests++
			w.expect(s, progressRequest, (*watchSide).progress)
		}
		w.compareEvents(s)
	}
}

func (w *twins) compareEvents(s *watchStream) {
	want, got := s.sides[etcd].events, s.sides[evensong].events
	for _, id := range slices.Concat(slices.Sorted(maps.Keys(want)), slices.Sorted(maps.Keys(got))) {
		for i := range max(len(want[id]), len(got[id])) {
			if a, b := at(want[id], i), at(got[id], i); !proto.Equal(a, b) {
				w.t.Fatalf("events: request %d, compacted %d: watcher %d %s\n    etcd: %s\nEvensong: %s",
					w.requests, w.compacted, id, show(s.watchers[id]), show(a), show(b))
			}
		}
		w.outcomes["events"] += len(want[id])
		delete(want, id)
		delete(got, id)
	}
}

func at(events []*mvccpb.Event, i int) proto.Message {
	if i < len(events) {
		return events[i]
	}
	return nil
}
