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
	"golang.org/x/sync/semaphore"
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
	"evensong/internal/server/budget"
	"evensong/internal/server/setup"
)

func init() {
	setup.ServeEtcd = func(ctx context.Context, p *setup.EtcdPort) { newServer(ctx, p, p.Host.Budget()).serve() }
}

const (
	headerBytes = 64 << 10
	// mostStreams bounds the calls and streams of one connection. Its client holds further ones back.
	mostStreams = 1 << 14
	// streamWindow bounds the bytes of a request that waits unread. Fixed windows also spare gRPC its pings.
	streamWindow, connectionWindow = 64 << 10, 4 << 20
	// workers keep their grown stacks between calls. A call that finds none free gets a new goroutine.
	workers = 128
)

// server turns the requests of etcd's clients into calls of one daemon. The meaning of each call is in the pure
// packages data and dataserver; this package only checks and converts.
type server struct {
	*setup.EtcdPort
	unimplemented
	renewals renewals
	log      *slog.Logger
	memberID uint64
	watching *watching
	grpc     *grpc.Server
	methods  map[string]*method
	logins   logins
	auth     atomic.Pointer[data.Auth] // as of the last status; only for tokens, since the data checks the rights

	acceptLog, loginLog, refusalLog, fullLog, snapshotLog, staleDumpLog logLimit

	wireLog sync.Once // see checkWire

	counts    portCounts
	began     time.Time        // durations since then need only the monotonic clock
	wallClock func() time.Time // for the time in tokens; tests let it jump

	budget                  *budget.Budget
	shared                  *budget.Account     // for events that many connections share
	reads, updates, scans   *semaphore.Weighted // see calls.go
	largeUpdates            *semaphore.Weighted // in place of updates, for those above etcd's default limit
	dumpView, snapshotFiles *semaphore.Weighted // the turns of the calls that read the whole store
	encoding                atomic.Int32        // counts the spans and large JSON answers that the daemon encodes
	gate                    updateGate
	waiters                 sync.Pool
	runnable                func() uint64 // for the pacers; tests in virtual time replace it

	status     atomic.Pointer[portStatus] // the last one; see status.go
	isTrimming atomic.Bool                // see trim.go
	started    chan struct{}              // closed when calls need not wait for the store to begin
	running    context.Context            // ends with the daemon
	open       context.Context            // ends before that, when the daemon drains or leaves
	gone       context.Context            // ends when the daemon will answer no more calls; its cause says why
}

// unimplemented answers the methods of the services that server lacks.
type unimplemented struct {
	pb.UnimplementedWatchServer
	pb.UnimplementedLeaseServer
	pb.UnimplementedClusterServer
	pb.UnimplementedMaintenanceServer
	pb.UnimplementedAuthServer
	lockpb.UnimplementedLockServer
	electionpb.UnimplementedElectionServer
}

// A logLimit keeps clients from filling the log with one kind of line.
type logLimit struct{ last atomic.Pointer[time.Time] }

// allows reports whether the last line is older than a pause. If so, the caller writes the next one.
func (l *logLimit) allows(pause time.Duration) bool {
	last, now := l.last.Load(), time.Now()
	return (last == nil || now.Sub(*last) > pause) && l.last.CompareAndSwap(last, &now)
}

// newServer returns the server of a port, which keeps within a budget. ctx ends with the daemon.
func newServer(ctx context.Context, p *setup.EtcdPort, b *budget.Budget) *server {
	s := &server{
		EtcdPort: p, log: p.Host.Config().Logger, memberID: idOf(p.Host.Config().Name), methods: map[string]*method{},
		budget: b, shared: b.Shared(), started: make(chan struct{}), running: ctx,
		reads: semaphore.NewWeighted(mostReads), updates: semaphore.NewWeighted(allUpdateBytes),
		largeUpdates: semaphore.NewWeighted(data.MaxLargeUpdate),
		scans:        semaphore.NewWeighted(mostScans),
		watching:     newWatching(), began: time.Now(), wallClock: time.Now,
		dumpView: semaphore.NewWeighted(1), snapshotFiles: semaphore.NewWeighted(mostSnapshots),
		runnable: runnableGoroutines,
	}
	s.waiters.New = newWaiter
	s.auth.Store(&data.Auth{})
	return s
}

// serve implements setup.ServeEtcd.
func (s *server) serve() {
	ctx := s.running
	p := s.EtcdPort
	if p.Host.Config().Alone && os.Getenv("GRPC_GO_LOG_SEVERITY_LEVEL") == "" {
		// The gateway reports each bad request, which would let any client fill the daemon's log.
		grpclog.SetLoggerV2(grpclog.NewLoggerV2(io.Discard, io.Discard, io.Discard))
	}
	gone, fail := context.WithCancelCause(ctx)
	open, closePort := context.WithCancel(ctx)
	s.gone = gone
	s.open = open
	majority := s.newMajority()
	s.grpc = newGRPC()
	checks, json := health.NewServer(), s.newHTTP()
	json.Handler = refuseReboundPages(json.Handler)
	s.addHTTP2(json)
	s.RegisterService(s.kvService(), nil)
	pb.RegisterWatchServer(s, s)
	pb.RegisterLeaseServer(s, s)
	pb.RegisterClusterServer(s, s)
	pb.RegisterMaintenanceServer(s, s)
	pb.RegisterAuthServer(s, s)
	lockpb.RegisterLockServer(s, s)
	electionpb.RegisterElectionServer(s, s)
	grpc_health_v1.RegisterHealthServer(s, checks)

	var side sync.WaitGroup
	defer side.Wait()
	forGRPC, forJSON := newQueue(p.Listeners[0]), newQueue(p.Listeners[0])
	side.Go(func() { fail(s.followStatus(majority)) })
	side.Go(s.wakeStreams)
	side.Go(s.tendStreams)
	side.Go(func() { s.accept(forGRPC, forJSON) })
	side.Go(func() { _ = s.grpc.Serve(forGRPC) })
	side.Go(func() { _ = json.Serve(forJSON) })
	select {
	case <-p.Host.Closing():
	case <-ctx.Done():
	}
	// Clients move to other daemons: streams end, and connections close after their last call, or with the daemon.
	p.Close()
	side.Go(s.grpc.GracefulStop)
	side.Go(func() { _ = json.Shutdown(ctx) })
	checks.Shutdown()
	closePort()
}

func newGRPC() *grpc.Server {
	// Clients may ping every 5 s, and a ping can come early.
	pings := keepalive.EnforcementPolicy{MinTime: 4 * time.Second, PermitWithoutStream: true}
	return grpc.NewServer(grpc.Creds(handshakeDone{insecure.NewCredentials()}), grpc.ConnectionTimeout(handshakeTime),
		grpc.MaxRecvMsgSize(data.MaxLargeUpdate), // the port checks its own limit first: see receive.go
		grpc.MaxHeaderListSize(headerBytes), grpc.MaxConcurrentStreams(mostStreams),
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

// header returns the header of the answer to a call.
func (s *server) header(c *dataserver.Call) *pb.ResponseHeader {
	return &pb.ResponseHeader{ClusterId: c.Store, MemberId: s.memberID, Revision: c.Revision, RaftTerm: c.Term}
}

// An errorPair is an error of the daemon, and the error that clients get for it.
type errorPair struct{ ours, theirs error }

// withCode is for an error that etcd does not have.
func withCode(err error, code codes.Code) errorPair {
	return errorPair{err, status.Error(code, err.Error())}
}

// clientErrors has the errors that clients know. They match both code and text.
var clientErrors = append([]errorPair{
	{data.ErrCompacted, rpctypes.ErrGRPCCompacted},
	{data.ErrFuture, rpctypes.ErrGRPCFutureRev},
	{data.ErrNoKey, rpctypes.ErrGRPCKeyNotFound},
	{data.ErrNoLease, rpctypes.ErrGRPCLeaseNotFound},
	{data.ErrLeaseExists, rpctypes.ErrGRPCLeaseExist},
	{data.ErrFull, rpctypes.ErrGRPCNoSpace},
	withCode(data.ErrTooMuch, codes.ResourceExhausted),
	{dataserver.ErrNoMajority, rpctypes.ErrGRPCNoLeader},
	{dataserver.ErrUnknown, rpctypes.ErrGRPCTimeout},
	{dataserver.ErrBusy, rpctypes.ErrGRPCRequestTooManyRequests},
	{context.Canceled, rpctypes.ErrGRPCCanceled},
	{context.DeadlineExceeded, rpctypes.ErrGRPCDeadlineExceeded},
}, authErrors...)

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
	if errors.Is(err, dataserver.ErrRefused) { // clients would repeat the call after Unavailable, and hide the reason
		return status.Error(codes.FailedPrecondition, err.Error())
	}
	return status.Error(codes.Unavailable, err.Error())
}
