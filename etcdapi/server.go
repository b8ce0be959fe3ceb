// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"errors"
	"hash/fnv"
	"math"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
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
	// raftTerm is the term in all answers. The daemons have no leader, and so no terms.
	raftTerm = 1
)

// server turns the requests of etcd's clients into calls of one daemon. The meaning of each call is in the pure
// packages data and dataserver; this package only checks and converts.
type server struct {
	*setup.EtcdPort
	memberID uint64
	streams  atomic.Uint64 // counts the streams of watchers

	status atomic.Pointer[dataserver.PortStatus] // the last one; see status.go
	gone   context.Context                       // ends when the daemon will answer no more calls; its cause says why
}

// serve implements setup.ServeEtcd.
func serve(ctx context.Context, p *setup.EtcdPort) {
	gone, fail := context.WithCancelCause(ctx)
	s := &server{EtcdPort: p, memberID: idOf(p.Host.Config().Name), gone: gone}
	s.status.Store(&dataserver.PortStatus{Err: dataserver.ErrNoMajority})
	g := grpc.NewServer(grpc.MaxRecvMsgSize(receiveBytes), grpc.MaxSendMsgSize(math.MaxInt32), grpc.WaitForHandlers(true),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}))
	pb.RegisterKVServer(g, &kvServer{server: s})
	pb.RegisterWatchServer(g, &watchServer{server: s})
	pb.RegisterLeaseServer(g, &leaseServer{server: s})
	pb.RegisterClusterServer(g, &clusterServer{server: s})
	pb.RegisterMaintenanceServer(g, &maintenanceServer{server: s})
	var side sync.WaitGroup
	defer side.Wait()
	side.Go(func() { fail(s.followStatus()) })
	side.Go(func() { _ = g.Serve(p.Listener) })
	<-ctx.Done()
	g.Stop()
}

// idOf returns the ID of the member that a daemon is.
func idOf(name string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name))
	return h.Sum64()
}

// submit lets the daemon carry out a call. After an error of ctx, the call still belongs to the daemon.
func (s *server) submit(ctx context.Context, c *dataserver.Call) error {
	ended := make(chan struct{})
	s.Host.Submit(c, func() { close(ended) })
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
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

// do carries out a call, and returns its error for the client.
func (s *server) do(ctx context.Context, c *dataserver.Call) error {
	c.Leased = s.Leased
	err := s.submit(ctx, c)
	if err == nil {
		err = c.Finish()
	}
	return clientError(err)
}

// header returns the header of the answer to a call.
func (s *server) header(c *dataserver.Call) *pb.ResponseHeader {
	return &pb.ResponseHeader{ClusterId: c.Store, MemberId: s.memberID, Revision: c.Revision, RaftTerm: raftTerm}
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
