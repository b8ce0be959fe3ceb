// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"errors"
	"io"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/shared/inbox"
)

// A watchSender sends the notices of a stream to its client.
type watchSender struct {
	*watchStream
	request  *request
	released func() // watchStream.release
}

// Watch serves a stream of watchers. It goes on when the client has closed its sending side.
func (s *server) Watch(stream pb.Watch_WatchServer) error {
	opened, err := s.openStream(stream.Context())
	if err != nil {
		return err
	}
	defer opened.close()
	w := &watchSender{watchStream: opened, request: requestOf(opened.ctx), released: opened.release}
	_, blocks := w.request.ServerStream.(*httpStream)
	if w.request.wire != nil && !blocks {
		w.direct = w.request.ServerStream
	}
	go w.receive(stream)
	for {
		c, err := w.next()
		if err != nil {
			w.end(err)
			w.request.client.ending.pass(1)
			w.awaitClient()
			return clientError(err)
		}
		for i := 0; err == nil && i < len(c.Notices); i++ {
			err = w.send(c, &c.Notices[i])
		}
		if err != nil {
			w.end(err)
		}
		w.release()
	}
}

// awaitClient waits until the client of a stream that has ended has read its last messages, or has gone. Until then
// their memory counts. The client could not see the end any sooner.
func (w *watchSender) awaitClient() {
	for w.users.Load() > 0 {
		select {
		case <-w.wake:
		case <-w.request.ServerStream.Context().Done():
			return
		}
	}
}

// requestKeyBytes of keys count as a further request, so that the waiting requests of a stream take little memory.
const requestKeyBytes = 256

// receive gives the daemon the requests of the client. It stops reading while too many of them wait.
func (w *watchStream) receive(stream pb.Watch_WatchServer) {
	var waiting atomic.Int64
	taken := make(chan struct{}, 1)
	for {
		message, err := stream.Recv()
		if err != nil {
			if !errors.Is(err, io.EOF) {
				w.end(err)
			}
			return
		}
		r := watchRequest(message)
		if r == nil {
			continue
		}
		weight := int64(1 + (len(r.Key)+len(r.End))/requestKeyBytes)
		waiting.Add(weight)
		isOpen := w.ask(r, func() {
			waiting.Add(-weight)
			inbox.Wake(taken)
		})
		if !isOpen {
			return
		}
		for waiting.Load() >= dataserver.MaxWatchRequests {
			select {
			case <-taken:
			case <-w.ctx.Done():
				return
			}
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

// send sends a notice of a poll.
func (w *watchSender) send(c *dataserver.Call, n *dataserver.Notice) error {
	if n.Span != nil {
		return w.sendSpan(c, n)
	}
	if len(n.Batches) > 0 {
		parts := make([][]byte, len(n.Batches))
		for i, b := range n.Batches {
			parts[i] = b.Encoded
		}
		return w.sendEvents(c, n.ID, parts, false, w.released)
	}
	header := w.header(c)
	if n.Compacted != 0 {
		header.Revision = 0 // the watcher has missed events, so no client may resume from here
	}
	b := appendWatchResponse(make([]byte, 0, watchResponseBytes), header, n.ID)
	b = appendNumber(b, 3, numberOf(n.Created))
	b = appendNumber(b, 4, numberOf(n.Canceled))
	b = appendNumber(b, 5, n.Compacted)
	reason := n.Reason
	if n.Refusal != nil {
		reason = w.callError(w.ctx, c, n.Refusal).Error()
	}
	b = appendBytes(b, 6, []byte(reason))
	w.users.Add(1)
	return w.request.sendEncoded(b, nil, w.released)
}

// sendEvents sends a message with encoded events. done must release the notices.
func (w *watchSender) sendEvents(c *dataserver.Call, id int64, events [][]byte, isFragment bool, done func()) error {
	b := appendWatchResponse(make([]byte, 0, watchResponseBytes), w.header(c), id)
	b = appendNumber(b, 7, numberOf(isFragment))
	w.users.Add(1)
	return w.request.sendEncoded(b, events, done)
}

// watchResponseBytes bounds a WatchResponse without its events and its reason.
const watchResponseBytes = 80

// appendWatchResponse appends the first fields of a WatchResponse. encode.go explains the numbers.
func appendWatchResponse(b []byte, h *pb.ResponseHeader, id int64) []byte {
	return appendNumber(appendHeader(b, h), 2, id)
}

// encodeBatches encodes the batches of the notices, unless they are already encoded for another stream.
func encodeBatches(notices []dataserver.Notice) {
	for i := range notices {
		for _, b := range notices[i].Batches {
			if b.Encoded == nil {
				b.Encoded = encodeEvents(b.Events)
			}
		}
	}
}

// encodeEvents returns the field with the events of a WatchResponse.
func encodeEvents(events []data.Event) []byte {
	b := make([]byte, 0, eventsSize(events))
	for i := range events {
		e := &events[i]
		b = appendLength(b, 11, eventSize(e))
		if e.Deleted {
			b = appendNumber(b, 1, int64(mvccpb.Event_DELETE))
		}
		b = appendKeyValue(b, 2, &e.KeyValue)
		if e.Previous != nil {
			b = appendKeyValue(b, 3, e.Previous)
		}
	}
	return b
}

// eventsSize is the length of the result of encodeEvents.
func eventsSize(events []data.Event) (n int) {
	for i := range events {
		n += fieldSize(eventSize(&events[i]))
	}
	return n
}

// eventSize is the length of an Event.
func eventSize(e *data.Event) int {
	n := numberSize(numberOf(e.Deleted)) + fieldSize(keyValueSize(&e.KeyValue))
	if e.Previous != nil {
		n += fieldSize(keyValueSize(e.Previous))
	}
	return n
}
