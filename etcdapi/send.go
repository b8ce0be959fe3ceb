// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"evensong/internal/server/budget"
	"evensong/internal/shared/jitter"
)

// Each message has its memory reserved before it is encoded. gRPC keeps the bytes until the client reads them, and
// the reservation ends only then.

const (
	// pieceBytes bounds the pieces of a message, so that the budget sees the progress of a client.
	pieceBytes = 256 << 10
	// pieceCost is the memory of a piece in gRPC's queues. The last piece of a call also keeps its stream there.
	pieceCost = 512
	// In JSON, a message needs jsonFactor times its length, and jsonItemBytes for each key, event or lease.
	jsonFactor    = 7
	jsonItemBytes = 512
)

// cost returns the memory for a message. items counts its keys, events or leases.
func (r *request) cost(length, items int) int {
	if r.pipe != nil {
		return pieceCost + jsonFactor*length + jsonItemBytes*items
	}
	if length <= blockBytes/4 {
		return pieceCost + length
	}
	return (length/blockBytes + 1) * (blockBytes + pieceCost)
}

// reserve waits until the request has reserved bytes for its next message.
func (r *request) reserve(ctx context.Context, kind budget.Kind, bytes int) (err error) {
	isResized := r.answer.TryResize(bytes)
	if isResized {
		return nil
	}
	r.answer, err = r.client.account.Take(ctx, kind, bytes)
	tooLarge, isTooLarge := errors.AsType[*budget.TooLargeError](err)
	if !isTooLarge {
		return clientError(err)
	}
	way := "ask for fewer keys at a time, with a limit or a smaller range"
	if r.pipe != nil {
		way += ", or use gRPC, which needs less memory than JSON"
	}
	return status.Errorf(codes.ResourceExhausted, "the answer is too large: %v; %s", tooLarge, way)
}

// releaseAnswer returns the memory that no message has used.
func (r *request) releaseAnswer() {
	r.answer.Release()
	r.answer = nil
}

// SendMsg implements grpc.ServerStream.
func (r *request) SendMsg(m any) error {
	message := m.(proto.Message)
	size := proto.Size(message)
	cost := r.cost(size, 0)
	if cost > r.answer.Bytes() {
		err := r.reserve(r.ctx, budget.Event, cost)
		if err != nil {
			return err
		}
	}
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(make([]byte, 0, size), message)
	if err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	return r.send(&outgoing{own: [][]byte{b}})
}

// sendEncoded sends an event in protobuf's wire format: first own, then the parts of shared, whose memory the caller
// has reserved. It waits while the connection has too many unread bytes. It calls done once, when it has released
// the parts. done may be nil, and must not block. The error can be a *budget.TooLargeError.
func (r *request) sendEncoded(own []byte, shared [][]byte, done func()) error {
	m := &outgoing{own: [][]byte{own}, shared: shared, done: done}
	cost := pieceCost + cap(own)
	length := len(own)
	for _, b := range shared {
		cost += (len(b)/pieceBytes + 1) * pieceCost
		length += len(b)
	}
	if r.pipe != nil {
		cost = r.cost(length, countFields(slices.Concat(m.own, shared)))
	}
	hold, err := r.takeEvent(cost)
	if err != nil {
		m.end()
		return err
	}
	r.answer = hold
	return r.send(m)
}

// takeEvent waits for the memory of an event. A stream in JSON needs much of it while it holds a span. Such streams
// could wait for each other forever, so they give up after spanPatience.
func (r *request) takeEvent(bytes int) (*budget.Hold, error) {
	account := r.client.account
	if r.pipe == nil || r.spanBytes == 0 {
		return account.Take(r.ctx, budget.Event, bytes)
	}
	err := account.Check(budget.Event, r.spanBytes+bytes)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancelCause(r.ctx)
	defer cancel(nil)
	go func() {
		r.spendPatience(ctx)
		cancel(errNoRoom)
	}()
	return account.Take(ctx, budget.Event, bytes)
}

// spendPatience returns after spanPatience, or when ctx ends. The time does not count while the stream's own client
// reads, or the daemon encodes a large message: both will free memory. The function counts rounds, so a pause of the
// whole daemon does not count either.
func (r *request) spendPatience(ctx context.Context) {
	const rounds = 50
	for spent := 0; spent < rounds; {
		goesOn := jitter.Sleep(ctx, spanPatience/rounds)
		if !goesOn {
			return
		}
		if !r.client.account.Owes() && r.pipe.encoding.Load() == 0 {
			spent++
		}
	}
}

// countFields returns the number of fields in a message whose fields are numbers, bytes or messages.
func countFields(parts [][]byte) (n int) {
	buffers := make(mem.BufferSlice, len(parts))
	for i, b := range parts {
		buffers[i] = mem.SliceBuffer(b)
	}
	for in := buffers.Reader(); in.Remaining() > 0; n++ {
		const hasLength = 2
		tag, _ := binary.ReadUvarint(in)
		number, _ := binary.ReadUvarint(in)
		if tag&7 == hasLength {
			_, _ = in.Discard(int(number))
		}
	}
	return n
}

// An outgoing is an encoded message.
type outgoing struct {
	own       [][]byte // request.answer has their memory
	isPooled  bool     // the slices in own with the capacity blockBytes come from newBlock
	shared    [][]byte
	done      func()
	continues bool // request.answer also has the memory of the next message
}

func (m *outgoing) end() {
	if m.done != nil {
		m.done()
	}
}

// send passes a message on, with its memory.
func (r *request) send(m *outgoing) error {
	r.countSent(m)
	if r.pipe != nil {
		return r.sendJSON(m)
	}
	pieces := make([]piece, 0, len(m.own)+len(m.shared))
	for _, b := range m.own {
		isBlock := m.isPooled && cap(b) == blockBytes
		pieces = append(pieces, piece{SliceBuffer: b, hold: r.answer.Split(cap(b) + pieceCost), isBlock: isBlock})
	}
	for _, part := range m.shared {
		for b := range slices.Chunk(part, pieceBytes) {
			pieces = append(pieces, piece{SliceBuffer: b, hold: r.answer.Split(pieceCost), isShared: true})
		}
	}
	pieces[len(pieces)-1].done = m.done
	if !m.continues {
		r.releaseAnswer()
	}
	buffers := make(mem.BufferSlice, len(pieces))
	for i := range pieces {
		buffers[i] = &pieces[i]
	}
	r.client.track(pieces)
	err := r.ServerStream.SendMsg(buffers)
	if r.ServerStream.Context().Err() != nil { // gRPC does not free a message that meets the end of its stream
		for i := range pieces {
			pieces[i].forget()
		}
	}
	return err
}

func (r *request) sendJSON(m *outgoing) error {
	answer := pipeAnswer{message: joinParts(slices.Concat(m.own, m.shared))}
	m.end()
	if !m.continues {
		answer.release = r.pipe.releaseOf(r.answer)
		r.answer = nil
	}
	return r.pipe.send(answer)
}

// A piece is a buffer that tells when gRPC frees it.
type piece struct {
	mem.SliceBuffer
	client   *client
	length   int
	refs     atomic.Int32 // counts the references after the first one
	hold     budget.Hold
	isBlock  bool
	isShared bool
	done     func()

	isUnread   bool // it is in the list of its client
	prev, next *piece
}

func (p *piece) Ref() { p.refs.Add(1) }

func (p *piece) Free() {
	if p.refs.Add(-1) >= 0 {
		return
	}
	p.forget()
	if p.isBlock {
		freeBlock(p.SliceBuffer)
	}
	p.SliceBuffer = nil // the other pieces of the message keep this structure alive
}

// forget ends the reservation of a piece, and stops counting it as unread. It may be repeated, also concurrently.
func (p *piece) forget() {
	wasUnread := p.client.unread.remove(p)
	if !wasUnread {
		return
	}
	p.hold.Release()
	p.client.account.Pay(p.length)
	if p.isShared {
		p.client.account.Share(-p.length)
	}
	if p.done != nil {
		p.done()
	}
}

// unreadList has the pieces that a client has not read. When a connection ends, gRPC does not free them.
type unreadList struct {
	mu       sync.Mutex
	first    *piece
	isClosed bool
}

// track counts new pieces as bytes that the client has yet to read.
func (c *client) track(pieces []piece) {
	l := &c.unread
	l.mu.Lock()
	for i := range pieces {
		p := &pieces[i]
		p.client = c
		p.length = len(p.SliceBuffer)
		c.account.Owe(p.length)
		if p.isShared {
			c.account.Share(p.length)
		}
		p.isUnread = true
		p.next = l.first
		if l.first != nil {
			l.first.prev = p
		}
		l.first = p
	}
	isClosed := l.isClosed
	l.mu.Unlock()
	if isClosed {
		l.close()
	}
}

// remove takes a piece out of the list, and reports whether the list had it.
func (l *unreadList) remove(p *piece) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !p.isUnread {
		return false
	}
	if p.prev == nil {
		l.first = p.next
	} else {
		p.prev.next = p.next
	}
	if p.next != nil {
		p.next.prev = p.prev
	}
	p.isUnread = false
	p.prev = nil
	p.next = nil
	return true
}

// close forgets all pieces, and all later ones.
func (l *unreadList) close() {
	for {
		l.mu.Lock()
		l.isClosed = true
		p := l.first
		l.mu.Unlock()
		if p == nil {
			return
		}
		p.forget()
	}
}

// encoded is the codec for messages that the port has encoded.
type encoded struct{ encoding.CodecV2 }

func (encoded) Marshal(v any) (mem.BufferSlice, error) { return v.(mem.BufferSlice), nil }
