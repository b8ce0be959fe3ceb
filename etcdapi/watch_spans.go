// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"errors"
	"fmt"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/shares"
	"evensong/internal/server/budget"
)

// A large revision comes as a span: see package dataserver. One stream measures its events, reserves their memory, and
// encodes them. All streams with that span send the same bytes. The daemon reads the events in pieces, between its
// other work.

const (
	// spanReaders bounds the pieces that exist at a time.
	spanReaders = 2
	// spanLinger is how long the bytes of a span wait for the next watcher.
	spanLinger = 100 * time.Millisecond
	// spanPatience is how long a stream in JSON waits for memory while it holds a span.
	spanPatience = 5 * time.Second
)

var errNoRoom = errors.New("other clients have used the memory that it needs in JSON")

// A span has the encoded events of a dataserver.Span.
type span struct {
	id    dataserver.SpanID
	users int // watching.mu guards it

	turn       chan struct{} // held by the stream that reads the events; it guards the fields below until encoded ends
	isMeasured bool
	bytes      int
	parts      [][]byte // each has whole events, and one event or about chunkBytes at most
	hold       *budget.Hold

	encoded    context.Context
	setEncoded func()
}

// useSpan returns the span with an ID, which may be new. The caller must release it.
func (all *watching) useSpan(id dataserver.SpanID) *span {
	all.mu.Lock()
	defer all.mu.Unlock()
	p := all.spans[id]
	if p == nil {
		p = &span{id: id, turn: make(chan struct{}, 1)}
		p.encoded, p.setEncoded = context.WithCancel(context.Background())
		all.spans[id] = p
	}
	p.users++
	return p
}

func (all *watching) releaseSpan(p *span) {
	time.AfterFunc(spanLinger, func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		p.users--
		if p.users == 0 {
			delete(all.spans, p.id)
			p.hold.Release()
		}
	})
}

// sendSpan sends the events of a span. If the client cannot get them, the next poll cancels the watcher.
func (w *watchSender) sendSpan(c *dataserver.Call, n *dataserver.Notice) error {
	p := w.watching.useSpan(n.Span.ID)
	room, err := w.encodeSpan(p, n.Span)
	done := func() {
		w.request.client.spans.Release(room)
		w.watching.releaseSpan(p)
	}
	if err == nil {
		w.request.spanBytes = p.bytes
		w.request.client.account.Share(p.bytes)
		err = w.sendParts(c, n, p.parts, done)
		w.request.client.account.Share(-p.bytes)
		w.request.spanBytes = 0
	} else {
		done()
	}
	_, isTooLarge := errors.AsType[*budget.TooLargeError](err)
	switch {
	case errors.Is(err, data.ErrCompacted):
		w.missed = err
	case isTooLarge || errors.Is(err, errNoRoom):
		w.missTooLarge(n.Span, err)
	default:
		return err
	}
	return nil
}

func (w *watchSender) missTooLarge(s *dataserver.Span, why error) {
	way := "watch a smaller range, or omit prev_kv"
	if w.request.pipe != nil {
		way += ", or use gRPC or fragment"
	}
	w.missed = fmt.Errorf("revision %d is too large for this watcher: %w. "+
		"List the keys, and watch from their revision. To avoid this, change fewer keys at a time, or %s",
		s.Last, why, way)
	if w.watching.missLog.allows(time.Minute) {
		w.log.Warn("a watcher of etcd's port is canceled", "peer", w.request.client.RemoteAddr().String(),
			"reason", w.missed.Error())
	}
}

// sendParts sends encoded events in one message, or in fragments. It calls done once, when it has released them.
func (w *watchSender) sendParts(c *dataserver.Call, n *dataserver.Notice, parts [][]byte, done func()) error {
	for n.Fragment && len(parts) > 0 {
		k := chunkOf(parts, func(part *[]byte) int { return len(*part) })
		if k == len(parts) {
			break
		}
		err := w.sendEvents(c, n.ID, parts[:k], true, w.released)
		if err != nil {
			done()
			return err
		}
		parts = parts[k:]
	}
	if len(parts) == 0 {
		done()
		return nil
	}
	return w.sendEvents(c, n.ID, parts, false, func() {
		done()
		w.release()
	})
}

// chunkOf returns how many items of a list fit into chunkBytes. The first one always does.
func chunkOf[T any](list []T, size func(*T) int) (n int) {
	for bytes := 0; n < len(list); n++ {
		bytes += size(&list[n])
		if bytes > chunkBytes && n > 0 {
			break
		}
	}
	return n
}

// encodeSpan returns when this stream or another one has encoded a span. The caller must release room in the
// connection's semaphore for spans, even after an error.
func (w *watchSender) encodeSpan(p *span, s *dataserver.Span) (room int64, err error) {
	ctx, stop := context.WithCancel(w.ctx) // it ends all waits when the span is encoded
	defer stop()
	defer context.AfterFunc(p.encoded, stop)()
	var bytes int
	err = p.inTurn(ctx, func() error {
		err := w.measure(p, s)
		bytes = p.bytes
		return err
	})
	if err == nil && p.encoded.Err() == nil { // outside the turn, because this wait is for the stream's own client
		need := min(int64(bytes), w.spanRoom())
		err = w.request.client.spans.Acquire(ctx, need)
		if err == nil {
			room = need
			err = p.inTurn(ctx, func() error { return w.encode(p, s) })
		}
	}
	switch {
	case p.encoded.Err() != nil:
		return room, nil
	case w.ctx.Err() != nil:
		return room, context.Cause(w.ctx)
	}
	return room, err
}

// spanRoom returns the memory for the spans that one connection has encoded and not read. A single span may be larger.
// So a paused client soon takes no more memory.
func (s *server) spanRoom() int64 { return shares.Spans.Of(s.budget.Memory()) }

// inTurn runs a step when no other stream reads the span, unless it is encoded by then.
func (p *span) inTurn(ctx context.Context, step func() error) error {
	select {
	case p.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-p.turn }()
	if p.encoded.Err() != nil {
		return nil
	}
	return step()
}

func (w *watchStream) measure(p *span, s *dataserver.Span) error {
	if p.isMeasured {
		return nil
	}
	p.bytes = 0
	err := w.readSpan(s, func(events []data.Event) bool {
		p.bytes += eventsSize(events)
		return true
	})
	p.isMeasured = err == nil
	return err
}

func (w *watchStream) encode(p *span, s *dataserver.Span) error {
	hold, err := w.shared.Take(w.ctx, budget.Event, p.bytes)
	if err != nil {
		return err
	}
	w.encoding.Add(1)
	defer w.encoding.Add(-1)
	var parts [][]byte
	err = w.readSpan(s, func(events []data.Event) bool {
		parts = appendParts(parts, events)
		return true
	})
	if err != nil {
		hold.Release()
		return err
	}
	p.hold = hold
	p.parts = parts
	p.setEncoded()
	return nil
}

// appendParts encodes events as parts of a span.
func appendParts(parts [][]byte, events []data.Event) [][]byte {
	for len(events) > 0 {
		n := chunkOf(events, eventSize)
		parts = append(parts, encodeEvents(events[:n]))
		events = events[n:]
	}
	return parts
}

// readSpan passes the events of a span to a function, piece by piece, until that returns false.
func (w *watchStream) readSpan(s *dataserver.Span, take func([]data.Event) bool) error {
	readers := w.watching.readers
	next := data.Moment{Revision: s.First}
	for goesOn := true; goesOn && next.Revision <= s.Last; {
		select {
		case readers <- struct{}{}:
		case <-w.ctx.Done():
			return context.Cause(w.ctx)
		}
		c := &dataserver.Call{Do: dataserver.CallEvents, Span: s, Next: next}
		err := w.submit(w.ctx, c, place{})
		if err == nil {
			err = c.Err
		}
		if err == nil {
			goesOn = take(c.Events)
			next = c.Next
		}
		<-readers
		if err != nil {
			return err
		}
	}
	return nil
}
