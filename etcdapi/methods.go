// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// Each request passes through handle, in gRPC and in JSON. gRPC sees unary methods as streams too, because only then
// does the port decide when a request is read and when its answer is encoded.

const (
	// mostCalls bounds the calls and streams of the port. A further one gets "too many requests".
	mostCalls = 1 << 16
	// turnBytes is the least that a short call holds of its connection's share. So a connection has at most 512 such
	// calls under way, and its further ones wait unread.
	turnBytes = shareBytes / 512
)

// A method is one method of a service.
type method struct {
	grpc.StreamDesc      // its handler needs no service
	lasts           bool // a call can wait for any time
}

// RegisterService implements grpc.ServiceRegistrar.
func (s *server) RegisterService(service *grpc.ServiceDesc, impl any) {
	desc := grpc.ServiceDesc{ServiceName: service.ServiceName}
	add := func(d grpc.StreamDesc) {
		name := "/" + service.ServiceName + "/" + d.StreamName
		m := &method{d, d.ServerStreams || d.StreamName == "Lock" || d.StreamName == "Campaign"}
		s.methods[name] = m
		d.Handler = func(_ any, stream grpc.ServerStream) error { return s.handle(name, m, stream) }
		desc.Streams = append(desc.Streams, d)
	}
	for _, d := range service.Streams {
		serve := d.Handler
		d.Handler = func(_ any, stream grpc.ServerStream) error { return serve(impl, stream) }
		add(d)
	}
	for _, d := range service.Methods {
		add(grpc.StreamDesc{StreamName: d.MethodName, Handler: func(_ any, stream grpc.ServerStream) error {
			answer, err := d.Handler(impl, stream.Context(), stream.RecvMsg, nil)
			if err != nil {
				return err
			}
			return stream.SendMsg(answer)
		}})
	}
	s.grpc.RegisterService(&desc, nil)
}

// handle serves one call or stream.
func (s *server) handle(name string, m *method, stream grpc.ServerStream) (err error) {
	r := &request{ServerStream: stream, method: m, client: clientOf(stream.Context())}
	r.ctx = context.WithValue(stream.Context(), requestKey{}, r)
	calls := s.calls.Add(1)
	defer func() {
		s.calls.Add(-1)
		r.asked.release()
		r.answer.release()
		if p := recover(); p != nil {
			s.log.Error("the port for etcd's clients has an internal error; please report it", "request", name,
				"reason", fmt.Sprint(p), "stack", string(debug.Stack()))
			err = status.Error(codes.Internal, "the daemon has an internal error; see its log")
		}
	}()
	if err := s.admit(r.ctx); err != nil {
		return err
	}
	leader := metadata.ValueFromIncomingContext(r.ctx, rpctypes.MetadataRequireLeaderKey)
	needsMajority, st := slices.Contains(leader, rpctypes.MetadataHasLeader), s.status.Load()
	switch {
	case calls > mostCalls:
		return rpctypes.ErrGRPCRequestTooManyRequests
	case needsMajority && st.isCutOff:
		return rpctypes.ErrGRPCNoLeader
	case m.lasts:
		ctx, end := context.WithCancelCause(r.ctx)
		defer end(nil)
		defer context.AfterFunc(s.open, func() { end(rpctypes.ErrGRPCStopped) })()
		if needsMajority && m.ServerStreams {
			defer context.AfterFunc(st.connected, func() { end(rpctypes.ErrGRPCNoLeader) })()
		}
		r.ctx = ctx
	}
	err = m.Handler(nil, r)
	if status.Code(err) == codes.Unimplemented && strings.HasSuffix(err.Error(), " not implemented") {
		return unserved(name) // instead of the text of the generated code
	}
	return err
}

// A request is a call or a stream of a client. It charges its messages to the budgets.
type request struct {
	grpc.ServerStream
	ctx    context.Context
	method *method
	client *client
	bytes  int   // of its message, unless the client sends a stream
	asked  *hold // for that message
	answer *hold // for a result that is not encoded yet
}

type requestKey struct{}

func requestOf(ctx context.Context) *request { return ctx.Value(requestKey{}).(*request) }

func (r *request) Context() context.Context { return r.ctx }

// RecvMsg waits for room for the longest message, because gRPC shows the size only afterwards.
func (r *request) RecvMsg(m any) (err error) {
	if r.method.ClientStreams { // the next message can take any time
		err = r.ServerStream.RecvMsg(m)
		m.(proto.Message).ProtoReflect().SetUnknown(nil) // many renewals can wait, so they must be small
		return err
	}
	if p, isJSON := r.ServerStream.(*pipe); isJSON {
		r.asked, _ = p.ctx.Value(bodyKey{}).(*hold)
	} else if r.asked, err = r.client.requests.take(r.ctx, receiveBytes); err != nil {
		return err
	} else {
		r.asked.owe()
	}
	err = r.ServerStream.RecvMsg(m)
	r.bytes = proto.Size(m.(proto.Message))
	if r.method.lasts {
		r.asked.release()
	} else {
		r.asked.settle(max(r.bytes, turnBytes), r.bytes)
	}
	return err
}

// reserve waits for memory for the answer, unless the request has some already.
func (r *request) reserve(bytes int) (err error) {
	if _, isJSON := r.ServerStream.(*pipe); isJSON {
		if bytes > mostJSONBytes {
			return errLongAnswer
		}
		bytes *= jsonFactor
	}
	if r.answer == nil && bytes > smallBytes {
		r.answer, err = r.client.answers.take(r.ctx, bytes)
	}
	return err
}

// SendMsg encodes a message when there is room. gRPC keeps the bytes after this call, until the client reads them.
func (r *request) SendMsg(m any) error {
	message := m.(proto.Message)
	size := proto.Size(message)
	if err := r.reserve(size); err != nil {
		return err
	}
	r.answer.owe()
	var h *hold
	if !isPart(m) { // the parts of a result share its hold, and the last one takes it along
		h, r.answer = r.answer, nil
	}
	if p, isJSON := r.ServerStream.(*pipe); isJSON {
		return p.send(message, h)
	}
	b, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend(make([]byte, 0, size), message)
	if err != nil || h == nil || size <= smallBytes {
		h.release()
		if err != nil {
			return status.Error(codes.Internal, err.Error())
		}
		return r.ServerStream.SendMsg(mem.BufferSlice{mem.SliceBuffer(b)})
	}
	// When a connection ends, gRPC leaves its buffers to the garbage collector.
	stop := context.AfterFunc(r.client.open, h.release)
	return r.ServerStream.SendMsg(mem.BufferSlice{mem.NewBuffer(&b, onFree(func() {
		stop()
		h.release()
	}))})
}

// isPart reports whether the next message continues this one.
func isPart(m any) bool {
	switch m := m.(type) {
	case *pb.WatchResponse:
		return m.Fragment
	case *pb.RangeStreamResponse:
		return m.RangeResponse.Header == nil
	}
	return false
}

// onFree is a pool for one buffer. gRPC calls the function when it frees the buffer.
type onFree func()

func (onFree) Get(n int) *[]byte { return new(make([]byte, n)) }
func (f onFree) Put(*[]byte)     { f() }

// encoded is the codec for answers that SendMsg has encoded.
type encoded struct{ encoding.CodecV2 }

func (encoded) Marshal(v any) (mem.BufferSlice, error) { return v.(mem.BufferSlice), nil }

// advice names the replacement of a method, by the beginning of its name. The first match counts.
var advice = []struct{ prefix, text string }{
	{"Cluster/", `daemons join by their configuration; change the voters with "evensong data voters"`},
	{"Maintenance/Snapshot", `use "evensong data export"`},
	{"Maintenance/Hash", `to check the data, use "evensong doctor"`},
	{"Maintenance/MoveLeader", `the daemons have no leader; to take one out, use "evensong drain"`},
	{"Maintenance/Downgrade", `the data changes its rules only upward; see "evensong data upgrade"`},
	{"Maintenance/Alarm", `the daemons have no alarms; see "evensong doctor"`},
	{"Auth/", `users and rights are in the daemons' access rules; see "evensong help security"`},
	{"", `see "evensong help coming-from-etcd"`},
}

// unserved returns the error for a method that the port does not serve.
func unserved(name string) error {
	short := strings.TrimPrefix(name, "/etcdserverpb.")
	i := 0
	for !strings.HasPrefix(short, advice[i].prefix) {
		i++
	}
	return status.Errorf(codes.Unimplemented, "Evensong does not serve %s: %s", short, advice[i].text)
}
