// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"errors"
	"hash/fnv"
	"io"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	electionpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lockpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/grpclog"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
	"evensong/internal/server/setup"
)

func init() { setup.ServeEtcd = serve }

const (
	// receiveBytes is above the limit of a write, so that a large one gets etcd's error instead of gRPC's.
	receiveBytes = 2 << 20
	headerBytes  = 64 << 10
	// mostStreams bounds the calls and streams of one connection. Its client holds further ones back.
	mostStreams = 1 << 14
	// streamWindow bounds the bytes of a request that waits unread. Fixed windows also spare gRPC its pings.
	streamWindow, connectionWindow = 64 << 10, 4 << 20
	// workers keep their grown stacks between calls. A call that finds none free gets a new goroutine.
	workers = 128
)

// The daemon's table of waiting requests also serves native requests in JSON, and refuses all when it is full. So the
// port lets its further calls wait outside.
const (
	mostReads                   = 1024
	mostUpdates, allUpdateBytes = 1024, 16 << 20
	// mostLong bounds the long reads that run, or wait for memory with their result. A connection gets half.
	mostLong = 4
)

var errLongAnswer = status.Error(codes.ResourceExhausted,
	"the answer is too large, but writes of the request took effect; ask for fewer keys at a time")

// server turns the requests of etcd's clients into calls of one daemon. The meaning of each call is in the pure
// packages data and dataserver; this package only checks and converts.
type server struct {
	*setup.EtcdPort
	log      *slog.Logger
	memberID uint64
	streams  atomic.Uint64 // counts the streams of watchers
	wakeups  chan wakeup
	grpc     *grpc.Server
	methods  map[string]*method
	checking chan struct{} // holds the one check of a password that runs

	acceptLog, loginLog, refusalLog logLimit

	clients              sync.Map     // its keys are the connections
	calls                atomic.Int32 // under way, with the streams
	requests, answers    budget
	reads, updates, long *room

	status  atomic.Pointer[portStatus] // the last one; see status.go
	started chan struct{}              // closed when calls need not wait for the store to begin
	running context.Context            // ends with the daemon
	open    context.Context            // ends before that, when the daemon drains or leaves
	gone    context.Context            // ends when the daemon will answer no more calls; its cause says why
}

// A logLimit keeps clients from filling the log with one kind of line.
type logLimit struct{ last atomic.Pointer[time.Time] }

// allows reports whether the last line is older than a pause. If so, the caller writes the next one.
func (l *logLimit) allows(pause time.Duration) bool {
	last, now := l.last.Load(), time.Now()
	return (last == nil || now.Sub(*last) > pause) && l.last.CompareAndSwap(last, &now)
}

// serve implements setup.ServeEtcd.
func serve(ctx context.Context, p *setup.EtcdPort) {
	if p.Host.Config().Alone && os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL") == "" {
		// The gateway reports each bad request, which would let any client fill the daemon's log.
		grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, io.Discard))
	}
	memory := p.Host.Config().Memory
	s := &server{
		EtcdPort: p, log: p.Host.Config().Logger, memberID: idOf(p.Host.Config().Name), methods: map[string]*method{},
		requests: newBudget(memory), answers: newBudget(memory), started: make(chan struct{}), running: ctx,
		reads: newRoom(mostReads), updates: newRoom(allUpdateBytes), long: newRoom(mostLong),
		wakeups: make(chan wakeup, 2*mostCalls),
	}
	gone, fail := context.WithCancelCause(ctx)
	open, closePort := context.WithCancel(ctx)
	s.gone, s.open, s.checking = gone, open, make(chan struct{}, 1)
	majority := s.newMajority()
	s.grpc = newGRPC()
	checks, json := health.NewServer(), s.newHTTP()
	pb.RegisterKVServer(s, &kvServer{server: s})
	pb.RegisterWatchServer(s, &watchServer{server: s})
	pb.RegisterLeaseServer(s, &leaseServer{server: s})
	pb.RegisterClusterServer(s, &clusterServer{server: s})
	pb.RegisterMaintenanceServer(s, &maintenanceServer{server: s})
	pb.RegisterAuthServer(s, &authServer{server: s})
	lockpb.RegisterLockServer(s, &lockServer{server: s})
	electionpb.RegisterElectionServer(s, &electionServer{server: s})
	grpc_health_v1.RegisterHealthServer(s, checks)

	var side sync.WaitGroup
	defer side.Wait()
	forGRPC, forJSON := newQueue(p.Listener), newQueue(p.Listener)
	side.Go(func() { fail(s.followStatus(majority)) })
	side.Go(s.sweep)
	side.Go(s.wakeStreams)
	side.Go(func() { s.accept(forGRPC, forJSON) })
	side.Go(func() { _ = s.grpc.Serve(forGRPC) })
	side.Go(func() { _ = json.Serve(forJSON) })
	select {
	case <-p.Host.Closing():
	case <-ctx.Done():
	}
	// Clients move to other daemons: streams end, and connections close after their last call, or with the daemon.
	_ = p.Listener.Close()
	side.Go(s.grpc.GracefulStop)
	side.Go(func() { _ = json.Shutdown(ctx) })
	checks.Shutdown()
	closePort()
}

func newGRPC() *grpc.Server {
	// Clients may ping every 5 s, and a ping can come early.
	pings := keepalive.EnforcementPolicy{MinTime: 4 * time.Second, PermitWithoutStream: true}
	return grpc.NewServer(grpc.Creds(handshakeDone{insecure.NewCredentials()}), grpc.ConnectionTimeout(handshakeTime),
		grpc.MaxRecvMsgSize(receiveBytes), grpc.MaxHeaderListSize(headerBytes), grpc.MaxConcurrentStreams(mostStreams),
		grpc.StaticStreamWindowSize(streamWindow), grpc.StaticConnWindowSize(connectionWindow),
		grpc.NumStreamWorkers(workers), grpc.ForceServerCodecV2(encoded{encoding.GetCodecV2("proto")}),
		grpc.KeepaliveEnforcementPolicy(pings),
		grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
			name, _ := grpc.MethodFromServerStream(stream)
			return unserved(name)
		}))
}

// idOf returns the ID of the member that a daemon is.
func idOf(name string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name))
	return h.Sum64()
}

// submit lets the daemon carry out a call, and runs ended in the daemon's loop. After an error of ctx, the call still
// belongs to the daemon.
func (s *server) submit(ctx context.Context, c *dataserver.Call, ended func()) error {
	done := make(chan struct{})
	s.Host.Submit(c, func() {
		ended()
		close(done)
	})
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-s.gone.Done():
		return s.whyGone()
	}
}

func (s *server) whyGone() error {
	err := context.Cause(s.gone)
	if errors.Is(err, context.Canceled) {
		return rpctypes.ErrGRPCStopped
	}
	return err
}

// do carries out a call for a client that has the right to it, and returns its error for the client.
func (s *server) do(ctx context.Context, c *dataserver.Call) error {
	if err := s.authorize(ctx, c.Do == dataserver.CallUpdate); err != nil {
		return err
	}
	if c.Do == dataserver.CallUpdate && reveals(&c.Update.Txn) {
		if err := s.authorize(ctx, false); err != nil {
			return err
		}
	}
	r := requestOf(ctx)
	switch err := s.carryOut(ctx, c, r.bytes); {
	case err != nil || c.Result == nil && !c.IsLong():
		return err
	case !c.IsLong():
		return s.reserveFor(r, c.Result)
	}
	// A view that waits keeps old data alive, so a read gives its view up and begins again. A write cannot do that,
	// so only its turnBytes bound such views.
	for _, turns := range []*room{r.client.long, s.long} {
		if !turns.TryAcquire(1) {
			if c.Do == dataserver.CallRead {
				*c = dataserver.Call{Do: c.Do, Update: c.Update, Stale: c.Stale}
			}
			if err := turns.enter(ctx, 1); err != nil {
				return err
			}
		}
		defer turns.Release(1)
	}
	if !c.IsLong() {
		if err := s.carryOut(ctx, c, 0); err != nil {
			return err
		}
	}
	if err := c.Finish(); err != nil {
		return clientError(err)
	}
	return s.reserveFor(r, c.Result)
}

// carryOut lets the daemon carry out a call of so many bytes when it has room. A long call still needs its Finish.
func (s *server) carryOut(ctx context.Context, c *dataserver.Call, bytes int) error {
	if err := s.awaitStart(ctx); err != nil {
		return err
	}
	if s.Leased && s.Host.ReadLatest(c) {
		return clientError(c.Finish())
	}
	room, n := s.reads, int64(1)
	if c.Do == dataserver.CallUpdate {
		room, n = s.updates, int64(max(bytes, allUpdateBytes/mostUpdates))
	}
	ended := func() {}
	if !c.Stale { // a stale read does not wait in the daemon
		if err := s.enter(ctx, room, n); err != nil {
			return err
		}
		ended = func() { room.Release(n) }
	}
	c.Leased = s.Leased
	err := s.submit(ctx, c, ended)
	if err == nil && !c.IsLong() {
		err = c.Finish()
	}
	return clientError(err)
}

// enter waits for room in the daemon. A daemon that is gone never ends its calls, so their room does not come back.
func (s *server) enter(ctx context.Context, r *room, n int64) error {
	if r.TryAcquire(n) {
		return nil
	}
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	defer context.AfterFunc(s.gone, func() { end(s.whyGone()) })()
	return r.enter(ctx, n)
}

// reserveFor waits for the memory for the answer with a result. Only a transaction that reads keys many times can have
// an answer much larger than the store.
func (s *server) reserveFor(r *request, result *data.Result) error {
	const keyBytes = 192 // of the structures for one key
	keys, bytes := measure(result)
	if bytes > 64*keys+s.status.Load().Bytes+2*shareBytes {
		return errLongAnswer
	}
	return r.reserve(bytes + keys*keyBytes)
}

// measure returns the number of keys in a result, and a bound for their size in an answer.
func measure(r *data.Result) (keys, bytes int) {
	for i := range r.KVs {
		bytes += sizeOf(&r.KVs[i])
	}
	for i := range r.Results {
		k, b := measure(&r.Results[i])
		keys, bytes = keys+k, bytes+b
	}
	return keys + len(r.KVs), bytes
}

// header returns the header of the answer to a call.
func (s *server) header(c *dataserver.Call) *pb.ResponseHeader {
	return &pb.ResponseHeader{ClusterId: c.Store, MemberId: s.memberID, Revision: c.Revision, RaftTerm: c.Term}
}

// clientErrors has the errors that clients know. They match both code and text.
var clientErrors = []struct{ ours, theirs error }{
	{data.ErrCompacted, rpctypes.ErrGRPCCompacted},
	{data.ErrFuture, rpctypes.ErrGRPCFutureRev},
	{data.ErrNoKey, rpctypes.ErrGRPCKeyNotFound},
	{data.ErrNoLease, rpctypes.ErrGRPCLeaseNotFound},
	{data.ErrLeaseExists, rpctypes.ErrGRPCLeaseExist},
	{data.ErrFull, rpctypes.ErrGRPCNoSpace},
	{data.ErrTooMuch, status.Error(codes.ResourceExhausted, data.ErrTooMuch.Error())},
	{dataserver.ErrNoMajority, rpctypes.ErrGRPCNoLeader},
	{dataserver.ErrUnknown, rpctypes.ErrGRPCTimeout},
	{dataserver.ErrBusy, rpctypes.ErrGRPCRequestTooManyRequests},
	{context.Canceled, rpctypes.ErrGRPCCanceled},
	{context.DeadlineExceeded, rpctypes.ErrGRPCDeadlineExceeded},
}

// clientError returns an error as clients get it. Its code is never Unknown: clients would not try another member.
func clientError(err error) error {
	if _, isStatus := status.FromError(err); isStatus { // or nil
		return err
	}
	for _, e := range clientErrors {
		if errors.Is(err, e.ours) {
			return e.theirs
		}
	}
	return status.Error(codes.Unavailable, err.Error())
}
