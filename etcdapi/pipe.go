// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"io"
	"sync/atomic"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"evensong/internal/server/budget"
)

// inMemory connects the gateway for JSON to the methods. Requests pass without encoding. The context of the request in
// HTTP passes too, so the identity of the client needs no metadata that a client could forge.
type inMemory struct{ *server }

func (c inMemory) Invoke(ctx context.Context, name string, request, answer any, _ ...grpc.CallOption) error {
	stream, err := c.NewStream(ctx, &grpc.StreamDesc{}, name)
	if err != nil {
		return err
	}
	_ = stream.SendMsg(request) // RecvMsg returns the reason of a failure
	return stream.RecvMsg(answer)
}

func (c inMemory) NewStream(ctx context.Context, kind *grpc.StreamDesc, name string, _ ...grpc.CallOption) (
	grpc.ClientStream, error,
) {
	m := c.methods[name]
	if m == nil {
		return nil, unserved(name)
	}
	md, _ := metadata.FromOutgoingContext(ctx)
	p := &pipe{
		ctx: metadata.NewIncomingContext(ctx, md), requests: make(chan proto.Message), answers: make(chan pipeAnswer),
		ended: make(chan struct{}), encoding: &c.encoding,
	}
	go func() {
		p.err = c.handle(name, m, p)
		close(p.ended)
	}()
	return &pipeEnd{pipe: p, hasOneRequest: !kind.ClientStreams}, nil
}

// A pipe is a stream in memory, as its method sees it.
type pipe struct {
	ctx      context.Context // ends with the request in HTTP
	requests chan proto.Message
	answers  chan pipeAnswer
	received bool
	ended    chan struct{}
	err      error         // of the method, when it has ended
	encoding *atomic.Int32 // see server.encoding
}

type pipeAnswer struct {
	message []byte // in the wire format
	release func() // releases its memory; nil: the next answer does that
}

// releaseOf returns the function that releases the memory of an answer. Until then, a large one counts as encoding.
func (p *pipe) releaseOf(hold *budget.Hold) func() {
	if hold.Bytes() <= 2*chunkBytes { // small answers can follow each other forever
		return hold.Release
	}
	p.encoding.Add(1)
	return func() {
		hold.Release()
		p.encoding.Add(-1)
	}
}

func (p *pipe) Context() context.Context   { return p.ctx }
func (*pipe) SetHeader(metadata.MD) error  { return nil }
func (*pipe) SendHeader(metadata.MD) error { return nil }
func (*pipe) SetTrailer(metadata.MD)       {}
func (*pipe) SendMsg(any) error            { panic("etcdapi: a request sends with pipe.send") }

func (p *pipe) send(a pipeAnswer) error {
	select {
	case p.answers <- a:
		return nil
	case <-p.ctx.Done():
		if a.release != nil {
			a.release()
		}
		return clientError(p.ctx.Err())
	}
}

func (p *pipe) RecvMsg(m any) error {
	select {
	case r, open := <-p.requests:
		switch {
		case open:
			p.received = true
			assign(m, r)
			return nil
		case p.received:
			return io.EOF
		}
		// The gateway closes a stream silently if it cannot decode a request.
		return status.Error(codes.InvalidArgument, "the body has no valid request in JSON; keys need base64")
	case <-p.ctx.Done():
		return clientError(p.ctx.Err())
	}
}

// assign gives an empty message the fields of another one, without a copy of their contents.
func assign(to any, from proto.Message) {
	m := to.(proto.Message).ProtoReflect()
	from.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		m.Set(f, v)
		return true
	})
}

// A pipeEnd is a pipe as the gateway sees it.
type pipeEnd struct {
	*pipe
	hasOneRequest bool   // the method takes no stream of requests
	written       func() // releases the memory of the last answer
}

func (*pipeEnd) Header() (metadata.MD, error) { return nil, nil }
func (*pipeEnd) Trailer() metadata.MD         { return nil }

func (e *pipeEnd) CloseSend() error {
	close(e.requests)
	return nil
}

func (e *pipeEnd) SendMsg(m any) error {
	select {
	case e.requests <- m.(proto.Message):
		return nil
	case <-e.ended:
		if e.hasOneRequest { // as in gRPC: after an error here, the caller would not ask RecvMsg for the reason
			return nil
		}
		return io.EOF
	}
}

// RecvMsg relies on the gateway, which writes an answer before it asks for the next one or ends the request.
func (e *pipeEnd) RecvMsg(m any) error {
	if e.written != nil {
		e.written()
		e.written = nil
	}
	select {
	case a := <-e.answers:
		if a.release != nil {
			stop := context.AfterFunc(e.ctx, a.release)
			e.written = func() {
				if stop() {
					a.release()
				}
			}
		}
		return proto.Unmarshal(a.message, m.(proto.Message))
	case <-e.ended:
		if e.err != nil {
			return e.err
		}
		return io.EOF
	}
}
