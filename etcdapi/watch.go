// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"cmp"
	"context"
	"errors"
	"runtime"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
)

// notifyTime is how often an idle watcher with progress_notify hears the revision.
const notifyTime = 10 * time.Minute

type watchServer struct {
	pb.UnimplementedWatchServer
	*server
}

// Watch serves a stream of watchers. It goes on when the client has closed its sending side.
func (s *watchServer) Watch(stream pb.Watch_WatchServer) error {
	ctx, fail := context.WithCancelCause(stream.Context())
	defer fail(nil)
	return s.watch(ctx, receive(ctx, fail, stream.Recv, 0), stream.Send)
}

// watch serves a stream of watchers until ctx ends or send fails. It asks the daemon for more events only when it has
// sent the last ones, and gives it one request at a time.
func (s *server) watch(
	ctx context.Context, requests <-chan *pb.WatchRequest, send func(*pb.WatchResponse) error,
) error {
	admitted := s.Access()
	if err := cmp.Or(s.authorize(ctx, false), s.awaitStart(ctx)); err != nil {
		return err
	}
	if err := s.status.Load().Err; errors.Is(err, dataserver.ErrFailed) {
		return clientError(err)
	}
	id, ended := s.streams.Add(1), make(chan *dataserver.Call, 3)
	submit := func(do dataserver.CallVerb, r *dataserver.WatchRequest) {
		c := &dataserver.Call{Do: do, Stream: id, Watch: r}
		s.Host.Submit(c, func() { s.wakeups <- wakeup{ended, c} })
	}
	defer submit(dataserver.CallHangUp, nil)
	submit(dataserver.CallPoll, nil)
	notify := time.NewTicker(notifyTime)
	defer notify.Stop()
	out := noticeSender{server: s, request: requestOf(ctx), send: send}
	for waits := false; ; {
		next, due := requests, notify.C
		if waits {
			next, due = nil, nil
		}
		var r *dataserver.WatchRequest
		select {
		case request, open := <-next:
			r = watchRequest(request)
			if !open {
				requests = nil
			}
		case <-due:
			r = &dataserver.WatchRequest{Do: dataserver.WatchNotify}
		case <-admitted.Replaced:
			if err := s.authorizeAgain(ctx, &admitted); err != nil {
				return err
			}
		case c := <-ended:
			if err := s.authorizeAgain(ctx, &admitted); err != nil {
				return err
			}
			if err := out.sendAll(c); err != nil {
				return err
			}
			if c.Do == dataserver.CallPoll {
				submit(dataserver.CallPoll, nil)
			} else {
				waits = false
			}
		case <-ctx.Done():
			return clientError(context.Cause(ctx))
		case <-s.gone.Done():
			return s.whyGone()
		}
		if r != nil {
			waits = true
			submit(dataserver.CallWatch, r)
		}
	}
}

// A wakeup is a call that has ended, on the way to its stream. The channel has room for it.
type wakeup struct {
	stream chan<- *dataserver.Call
	call   *dataserver.Call
}

// wakeStreams passes calls to their streams until the daemon ends. One update can end the polls of all streams. If the
// loop woke them at once, it would wait behind all of them for Go's scheduler, and could miss the token.
func (s *server) wakeStreams() {
	for n := 1; ; n++ {
		select {
		case w := <-s.wakeups:
			w.stream <- w.call
		case <-s.running.Done():
			return
		}
		if n%64 == 0 {
			runtime.Gosched()
		}
	}
}

// watchRequest converts a request; nil: it asks for nothing that this version knows.
func watchRequest(r *pb.WatchRequest) *dataserver.WatchRequest {
	switch c := r.GetCreateRequest(); {
	case c != nil:
		keys := data.Keys{Key: c.Key, End: c.RangeEnd}
		if len(keys.Key) == 0 {
			keys.Key = []byte{0} // the lowest key
		}
		return &dataserver.WatchRequest{
			Do: dataserver.WatchCreate, ID: c.WatchId, Start: c.StartRevision, Notify: c.ProgressNotify,
			Fragment: c.Fragment,
			Watch: data.Watch{
				Keys: keys, Previous: c.PrevKv,
				NoPut:    slices.Contains(c.Filters, pb.WatchCreateRequest_NOPUT),
				NoDelete: slices.Contains(c.Filters, pb.WatchCreateRequest_NODELETE),
			},
		}
	case r.GetCancelRequest() != nil:
		return &dataserver.WatchRequest{Do: dataserver.WatchCancel, ID: r.GetCancelRequest().WatchId}
	case r.GetProgressRequest() != nil:
		return &dataserver.WatchRequest{Do: dataserver.WatchProgress}
	}
	return nil
}

// noticeSender sends the notices of a stream.
type noticeSender struct {
	*server
	request *request
	send    func(*pb.WatchResponse) error
	heldID  int64
	held    []data.Event // they end with an incomplete revision
}

func (s *noticeSender) sendAll(c *dataserver.Call) error {
	err := clientError(c.Err)
	for i := 0; i < len(c.Notices) && err == nil; i++ {
		err = s.sendNotice(c, &c.Notices[i])
	}
	return err
}

func (s *noticeSender) sendNotice(c *dataserver.Call, n *dataserver.Notice) error {
	events := n.Events
	if n.ID == s.heldID && s.held != nil && !n.Created && !n.Progress {
		events, s.held = append(s.held, events...), nil
	}
	switch {
	case n.Created || n.Canceled || n.Progress:
		header := s.header(c)
		if n.Compacted != 0 {
			header.Revision = 0 // the watcher has missed events, so no client may resume from here
		}
		return s.send(&pb.WatchResponse{
			Header: header, WatchId: n.ID, Created: n.Created, Canceled: n.Canceled, CancelReason: n.Reason,
			CompactRevision: n.Compacted,
		})
	case n.Partial:
		s.heldID, s.held = n.ID, events
		return nil
	}
	for len(events) > 0 {
		k := len(events)
		if n.Fragment {
			k = chunkOf(events, func(e *data.Event) int { return sizeOf(&e.KeyValue) + sizeOf(e.Previous) })
		}
		err := s.send(&pb.WatchResponse{
			Header: s.header(c), WatchId: n.ID, Events: eventsOf(events[:k]), Fragment: k < len(events),
		})
		if err != nil {
			return err
		}
		events = events[k:]
	}
	return nil
}

func eventsOf(list []data.Event) []*mvccpb.Event {
	out := make([]*mvccpb.Event, len(list))
	for i := range list {
		e := &list[i]
		out[i] = &mvccpb.Event{Kv: setKeyValue(&mvccpb.KeyValue{}, &e.KeyValue)}
		if e.Deleted {
			out[i].Type = mvccpb.Event_DELETE
		}
		if e.Previous != nil {
			out[i].PrevKv = setKeyValue(&mvccpb.KeyValue{}, e.Previous)
		}
	}
	return out
}
