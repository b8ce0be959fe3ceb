// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"evensong/internal/proto/dataserver"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testwait"
)

func TestClientThatDoesNotRead(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.fill("k", 1, 1<<20)
	silent := must(net.Dial("tcp", r.address()))
	defer silent.Close()
	slow := r.dial(grpc.WithStaticStreamWindowSize(64 << 10))
	for range 2 * budgetBytes >> 20 {
		stream := must(slow.NewStream(r.ctx, &grpc.StreamDesc{}, pb.KV_Range_FullMethodName))
		_ = stream.SendMsg(everything())
	}
	// Together, these answers are more than a share: their memory must come back.
	for range shareBytes>>20 + 8 {
		must(r.Range(r.ctx, everything()))
	}
	testwait.Until(t, func() bool { return r.logged("etcd's port closes its connection") > 0 }, "a line in the log")
	testwait.Until(t, func() bool { return failure(pb.NewKVClient(slow).Range(r.ctx, everything())) == nil }, "a read")
}

func TestAnswerMuchLargerThanTheStore(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.fill("k", 8, 1<<20)
	op := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: everything()}}
	_, err := r.Txn(r.ctx, &pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{op}, maxOps)})
	wantError(t, err, errLongAnswer)
}

// More calls come at once than the daemon's table has room for, and more long reads than may run.
func TestCallsWaitForTheirTurn(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	n := r.fill("k", 5000, 1)
	var all sync.WaitGroup
	for range 12 {
		kv := pb.NewKVClient(r.dial())
		for range 500 {
			all.Go(func() { must(kv.Put(r.ctx, &pb.PutRequest{Key: []byte("k000000")})) })
		}
		for range mostLong {
			all.Go(func() {
				if got := len(must(kv.Range(r.ctx, everything())).Kvs); got != n {
					t.Errorf("got %d of %d keys", got, n)
				}
			})
		}
	}
	all.Wait()
}

// The call that takes a waiter out of a lock's line has no deadline, and must not keep the daemon from ending.
func TestWaitingCallEndsWithTheDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gone, end := context.WithCancel(t.Context())
		s := &server{
			EtcdPort: &setup.EtcdPort{},
			gone:     gone, started: make(chan struct{}), updates: newRoom(allUpdateBytes),
		}
		close(s.started)
		s.updates.TryAcquire(allUpdateBytes)
		time.AfterFunc(time.Second, end)
		err := s.carryOut(context.Background(), &dataserver.Call{Do: dataserver.CallUpdate}, 0)
		wantError(t, err, rpctypes.ErrGRPCStopped)
	})
}

func TestSweepClosesOnlyClientsInTheWay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		s := &server{log: slog.New(slog.DiscardHandler), running: ctx, answers: newBudget(host.Memory{})}
		go s.sweep()
		holder := func() (*client, *hold) {
			conn, _ := net.Pipe()
			c := &client{Conn: conn, socket: conn, requests: s.answers.newShare(), answers: s.answers.newShare()}
			c.open, c.cancel = context.WithCancel(ctx)
			s.clients.Store(c, nil)
			h := must(c.answers.take(ctx, 1<<30))
			h.owe()
			context.AfterFunc(c.open, h.release)
			return c, h
		}
		stalled, _ := holder()
		moving, _ := holder()
		time.Sleep(10 * sweepTime)
		if stalled.open.Err() != nil {
			t.Fatal("the sweep has closed a client although no call waits")
		}
		moving.moved.Store(leastProgress)
		holder()
		synctest.Wait()
		if stalled.open.Err() == nil || moving.open.Err() != nil {
			t.Errorf("the stalled client has %v, and the moving one %v", stalled.open.Err(), moving.open.Err())
		}
	})
}

func TestSilentConnectionTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		s := &server{EtcdPort: &setup.EtcdPort{}, running: t.Context(), requests: newBudget(host.Memory{})}
		start := time.Now()
		go s.serveConn(near, nil, nil)
		must(io.ReadAll(far))
		if took := time.Since(start); took != handshakeTime {
			t.Errorf("the connection ends after %v", took)
		}
	})
}

func TestPanicEndsOnlyItsCall(t *testing.T) {
	r := &rig{}
	s := &server{log: slog.New(slog.NewTextHandler(r, nil))} // its missing parts cause the panic
	err := s.handle("/a/b", &method{}, &pipe{ctx: peer.NewContext(t.Context(), &peer.Peer{AuthInfo: &client{}})})
	if status.Code(err) != codes.Internal || r.logged("nil pointer") != 1 || s.calls.Load() != 0 {
		t.Errorf("got %v with %d calls under way, and the log %s", err, s.calls.Load(), &r.log)
	}
}
