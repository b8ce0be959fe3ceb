// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"evensong/internal/proto/dataserver"
	"evensong/internal/server/budget"
	"evensong/internal/server/setup"
)

// Each request passes through handle, in gRPC and in JSON. gRPC sees unary methods as streams too, because only then
// does the port decide when a request is read and when its answer is encoded.

const (
	// The overhead of a call, and of a stream or a call that lasts: its goroutines, and gRPC's structures.
	callBytes   = 12 << 10
	streamBytes = 22 << 10
	// mostTurns bounds the short calls of a connection that are under way. Its further ones wait unread, so the calls
	// of other connections never wait behind all of them.
	mostTurns = 512
)

// A method is one method of a service.
type method struct {
	grpc.StreamDesc                 // its handler needs no service
	lasts           bool            // a call can wait for any time
	isLock          bool            // it belongs to locks or elections: see lockError
	need            dataserver.Need // see needs
	counts          methodCounts
}

// RegisterService implements grpc.ServiceRegistrar.
func (s *server) RegisterService(service *grpc.ServiceDesc, impl any) {
	desc := grpc.ServiceDesc{ServiceName: service.ServiceName}
	add := func(d grpc.StreamDesc) {
		name := "/" + service.ServiceName + "/" + d.StreamName
		m := &method{StreamDesc: d, lasts: d.ServerStreams || d.StreamName == "Lock" || d.StreamName == "Campaign"}
		m.need = needs[name]
		m.isLock = slices.Contains(lockServices, service.ServiceName)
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
	r := newRequest(m, stream)
	r.counts = &s.counts
	start := time.Since(s.began)
	defer func() {
		r.end()
		if p := recover(); p != nil {
			s.log.Error("the port for etcd's clients has an internal error; please report it", "request", name,
				"reason", fmt.Sprint(p), "stack", string(debug.Stack()))
			err = status.Error(codes.Internal, "the daemon has an internal error; see its log")
		}
		s.countEnd(r, start, err)
	}()
	r.limits = s.Limits()
	s.countStart(r)
	s.checkWire(r)
	if m.lasts {
		r.client.opened.Add(1)
	}
	if err := s.admit(r.ctx); err != nil {
		return err
	}
	err = r.raiseOverhead(0)
	if err != nil {
		s.warnFull("calls and streams")
		return err
	}
	leader := metadata.ValueFromIncomingContext(r.ctx, rpctypes.MetadataRequireLeaderKey)
	needsMajority, st := slices.Contains(leader, rpctypes.MetadataHasLeader), s.status.Load()
	switch {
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
	if m.need != 0 {
		err = s.require(r.ctx, m.need)
		if err != nil {
			return err
		}
	}
	err = m.Handler(nil, r)
	if status.Code(err) == codes.Unimplemented && strings.HasSuffix(err.Error(), " not implemented") {
		return unserved(name) // instead of the text of the generated code
	}
	if m.isLock {
		return s.lockError(r, err)
	}
	return err
}

// A request is a call or a stream of a client. It charges its messages to the budget: see receive.go and send.go. One
// goroutine may receive while another one sends.
type request struct {
	grpc.ServerStream
	ctx    context.Context
	method *method
	client *client
	counts *portCounts
	limits setup.EtcdLimits // in force when the request began
	wire   wireStream       // nil: the request is in JSON
	pipe   *pipe            // nil: it is in gRPC
	prefix [5]byte          // of the message that is being received

	bytes     int          // the length of the message of a short call
	hasTurn   bool         // see mostTurns
	asked     *budget.Hold // the memory for that message
	answer    *budget.Hold // the memory for the next message to the client
	spanBytes int          // the size of the span that a stream of watchers is sending

	hasLoggedIn atomic.Bool // its token has been valid

	mu       sync.Mutex
	overhead int // that the budget has admitted
	hasEnded bool
}

func newRequest(m *method, stream grpc.ServerStream) *request {
	ctx := stream.Context()
	r := &request{ServerStream: stream, method: m, client: clientOf(ctx)}
	r.ctx = context.WithValue(ctx, requestKey{}, r)
	r.pipe, _ = stream.(*pipe)
	r.wire, _ = stream.(wireStream)
	if r.wire == nil {
		r.wire, _ = grpc.ServerTransportStreamFromContext(ctx).(wireStream)
	}
	if r.wire != nil && r.wire.RecvCompress() != "" { // a compressed copy of each answer would escape the budget
		_ = grpc.SetSendCompressor(ctx, encoding.Identity)
	}
	return r
}

type requestKey struct{}

func requestOf(ctx context.Context) *request { return ctx.Value(requestKey{}).(*request) }

func (r *request) Context() context.Context { return r.ctx }

// raiseOverhead makes sure that the budget has admitted the request with so many bytes of messages.
func (r *request) raiseOverhead(bytes int) error {
	bytes += callBytes
	if r.method.lasts || r.pipe != nil {
		bytes += streamBytes - callBytes
	}
	if r.wire != nil {
		bytes += r.wire.HeaderWireLength()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if bytes <= r.overhead {
		return nil
	}
	if r.hasEnded || !r.client.account.Begin(bytes-r.overhead, r.method.lasts) {
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	r.overhead = bytes
	return nil
}

// awaitTurn waits until a short call may begin: see mostTurns.
func (r *request) awaitTurn() error {
	if r.method.lasts {
		return nil
	}
	err := acquire(r.ctx, r.client.turns, 1)
	r.hasTurn = err == nil
	return err
}

// end returns all that the request has reserved, but its unread messages.
func (r *request) end() {
	r.asked.Release()
	r.releaseAnswer()
	if r.hasTurn {
		r.client.turns.Release(1)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hasEnded = true
	if r.overhead > 0 {
		r.client.account.End(r.overhead, r.method.lasts)
	}
}

// advice names the replacement of a method, by the beginning of its name. The first match counts.
var advice = [][2]string{
	{"Cluster/", `daemons join by their configuration; change the voters with "evensong data voters"`},
	{"Maintenance/MoveLeader", `the daemons have no leader; to take one out, use "evensong drain"`},
	{"Maintenance/Downgrade", `the data format version can only rise; see "evensong data upgrade"`},
	{"Maintenance/Alarm", `the only alarm is NOSPACE, which a full store raises by itself`},
	{"", `see "evensong help coming-from-etcd"`},
}

// unserved returns the error for a method that the port does not serve.
func unserved(name string) error {
	short := strings.TrimPrefix(name, "/etcdserverpb.")
	i := slices.IndexFunc(advice, func(a [2]string) bool { return strings.HasPrefix(short, a[0]) })
	return status.Errorf(codes.Unimplemented, "Evensong does not serve %s: %s", short, advice[i][1])
}
