// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"evensong/internal/proto/dataserver"
	"evensong/internal/server/budget"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

const closesClient = "etcd's port closes its connection"

// askWithoutReading sends ranges on a new connection, and returns when the port has so much memory reserved.
func (r *rig) askWithoutReading(q *pb.RangeRequest, ranges int, bytes int64) *grpc.ClientConn {
	conn := r.dial(grpc.WithStaticStreamWindowSize(64 << 10))
	for range ranges {
		stream := must(conn.NewStream(r.ctx, &grpc.StreamDesc{}, pb.KV_Range_FullMethodName))
		_ = stream.SendMsg(q)
	}
	testwait.Until(r.t, func() bool { return r.budget().Used() >= bytes }, "the unread answers")
	return conn
}

func TestClientThatDoesNotReadDelaysOnlyItself(t *testing.T) {
	synctest.Test(t, clientThatDoesNotReadDelaysOnlyItself)
}

func clientThatDoesNotReadDelaysOnlyItself(t *testing.T) {
	r := newVirtualRig(t, withSmallMemory)
	r.fill("k", 1, 1<<20)
	r.askWithoutReading(everything(), 500, 10<<20)
	for range 2 * smallMemory >> 22 { // together more than any part: their memory must come back
		must(r.Range(r.ctx, everything()))
	}
	used := r.budget().Used()
	if used > smallMemory/8 || r.logged(closesClient) > 0 {
		t.Errorf("%d MiB are reserved, and the log has %s", used>>20, &r.log)
	}
}

func TestStalledListGivesWayToAnother(t *testing.T) {
	testlong.Test(t, "40 MiB of data")
	synctest.Test(t, stalledListGivesWayToAnother)
}

func stalledListGivesWayToAnother(t *testing.T) {
	r := newVirtualRig(t, withSmallMemory)
	n := r.fill("k", 40, 1<<20)
	r.fill("s", 5000, 1)
	stalled := r.askWithoutReading(everything(), 1, 40<<20)
	must(r.Range(r.ctx, &pb.RangeRequest{Key: []byte("s"), RangeEnd: []byte("t")}))
	if r.logged(closesClient) > 0 {
		t.Error("the port has closed a client that was in no call's way")
	}
	got := must(r.Range(r.ctx, &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}))
	if len(got.Kvs) != n || r.logged(closesClient) != 1 {
		t.Errorf("got %d of %d keys, and the log %s", len(got.Kvs), n, &r.log)
	}
	testwait.Until(t, func() bool { return failure(pb.NewKVClient(stalled).Range(r.ctx, everything())) == nil }, "a read")
}

func TestAnswerThatNeverFits(t *testing.T) { synctest.Test(t, answerThatNeverFits) }

func answerThatNeverFits(t *testing.T) {
	r := newVirtualRig(t, withSmallMemory)
	r.fill("k", 12, 1<<20)
	all := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: everything()}}
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("p")}}}
	reads := slices.Repeat([]*pb.RequestOp{all}, 8)
	const limit = "the answer is too large: it needs 97 MiB, but this daemon with 192 MiB of memory has "
	_, err := r.Txn(r.ctx, &pb.TxnRequest{Success: reads})
	wantError(t, err, status.Error(codes.ResourceExhausted,
		limit+"51 MiB for one message; ask for fewer keys at a time, with a limit or a smaller range"))
	_, err = r.Txn(r.ctx, &pb.TxnRequest{Success: append(reads, put)})
	if !strings.Contains(fmt.Sprint(err), "the writes have taken effect, but "+limit) || r.count() != 13 {
		t.Errorf("got the error %v, and %d keys", err, r.count())
	}
	answer := r.request(http.MethodPost, "/v3/kv/range", strings.NewReader(`{"key":"AA==","range_end":"AA=="}`))
	text := string(must(io.ReadAll(answer.Body)))
	if !strings.Contains(text, "use gRPC") {
		t.Errorf("a list in JSON gets %d: %.200s", answer.StatusCode, text)
	}
	got := len(must(r.Range(r.ctx, everything())).Kvs)
	if got != 13 {
		t.Errorf("a list in gRPC has %d keys", got)
	}
}

func TestStreamsStopBeforeTheMemoryEnds(t *testing.T) {
	synctest.Test(t, streamsStopBeforeTheMemoryEnds)
}

func streamsStopBeforeTheMemoryEnds(t *testing.T) {
	r := newVirtualRig(t, withSmallMemory)
	create := &pb.WatchCreateRequest{Key: []byte("k")}
	var err error
	for streams := 0; err == nil; streams++ {
		if streams > smallMemory/streamBytes {
			t.Fatalf("the port serves %d streams", streams)
		}
		w := must(pb.NewWatchClient(r.conn).Watch(r.ctx))
		_ = w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
		_, err = w.Recv()
	}
	wantError(t, err, rpctypes.ErrGRPCRequestTooManyRequests)
	must(pb.NewKVClient(r.dial()).Put(r.ctx, &pb.PutRequest{Key: []byte("other")}))
	if r.logged("no memory for further calls and streams") != 1 {
		t.Errorf("the log has %s", &r.log)
	}
}

// The refusal needs no more memory than the request itself.
func TestFarTooManyOperations(t *testing.T) {
	r := newRig(t)
	const comparisons = 400_000
	txn := &pb.TxnRequest{Compare: slices.Repeat([]*pb.Compare{{Key: []byte("k")}}, comparisons)}
	body := []byte(`{"compare":[` + strings.Repeat("{},", comparisons) + `{}]}`)
	allocations := testing.AllocsPerRun(1, func() {
		wantError(t, failure(r.Txn(r.ctx, txn)), rpctypes.ErrGRPCTooManyOps)
		answer := r.request(http.MethodPost, "/v3/kv/txn", bytes.NewReader(body))
		text := string(must(io.ReadAll(answer.Body)))
		if !strings.Contains(text, "too many operations") {
			t.Errorf("JSON gets %s", text)
		}
	})
	if allocations > comparisons/10 {
		t.Errorf("the refusals need %.0f allocations", allocations)
	}
}

func TestCompressedRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testCompressedRequests)
}

func testCompressedRequests(t *testing.T) {
	r := newVirtualRig(t)
	compress := grpc.UseCompressor(gzip.Name)
	watchOn(r.ctx, r.conn, watchOfPrefix("other"), compress)
	used := r.budget().Used()
	if used > connectionBytes+2*streamBytes {
		t.Errorf("a compressed stream has %d bytes", used)
	}
	must(r.Put(r.ctx, &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1<<20)}, compress))
	got := must(r.Range(r.ctx, everything(), compress)).Kvs
	if len(got) != 1 || len(got[0].Value) != 1<<20 {
		t.Errorf("got %d keys", len(got))
	}
	_, err := r.Put(r.ctx, &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 2*receiveBytes)}, compress)
	if status.Code(err) != codes.ResourceExhausted {
		t.Errorf("a long request gets %v", err)
	}
}

// More calls come at once than the daemon's table has room for, and more long reads than may run.
func TestCallsWaitForTheirTurn(t *testing.T) {
	testlong.Test(t, "6,000 calls at once")
	synctest.Test(t, callsWaitForTheirTurn)
}

func callsWaitForTheirTurn(t *testing.T) {
	r := newVirtualRig(t)
	n := r.fill("k", 5000, 1)
	var all sync.WaitGroup
	for range 12 {
		kv := pb.NewKVClient(r.dial())
		for range 500 {
			all.Go(func() { must(kv.Put(r.ctx, &pb.PutRequest{Key: []byte("k000000")})) })
		}
		for range 2 * mostScans {
			all.Go(func() {
				if got := len(must(kv.Range(r.ctx, everything())).Kvs); got != n {
					t.Errorf("got %d of %d keys", got, n)
				}
			})
		}
	}
	// All calls arrive while the loop sleeps.
	must(0, r.server().Host.Do(r.ctx, func(time.Duration) { time.Sleep(time.Second) }))
	all.Wait()
}

// The call that takes a waiter out of a lock's line has no deadline, and must not keep the daemon from ending.
func TestWaitingCallEndsWithTheDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gone, end := context.WithCancel(t.Context())
		s := &server{
			EtcdPort: &setup.EtcdPort{},
			gone:     gone, started: make(chan struct{}), updates: semaphore.NewWeighted(allUpdateBytes),
		}
		close(s.started)
		s.updates.TryAcquire(allUpdateBytes)
		time.AfterFunc(time.Second, end)
		err := s.carryOut(context.Background(), &dataserver.Call{Do: dataserver.CallUpdate}, 0)
		wantError(t, err, rpctypes.ErrGRPCStopped)
	})
}

func TestSilentConnectionTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		s := &server{EtcdPort: &setup.EtcdPort{}, running: t.Context(), budget: budget.New(0)}
		start := time.Now()
		go s.serveConn(near, &setup.EtcdListener{}, nil, nil)
		must(io.ReadAll(far))
		if took := time.Since(start); took != handshakeTime {
			t.Errorf("the connection ends after %v", took)
		}
	})
}

func TestPanicEndsOnlyItsCall(t *testing.T) {
	var log testtext.Buffer
	s := &server{log: slog.New(slog.NewTextHandler(&log, nil))} // its missing parts cause the panic
	c := &client{account: budget.New(0).Shared()}
	err := s.handle("/a/b", &method{}, &pipe{ctx: peer.NewContext(t.Context(), &peer.Peer{AuthInfo: c})})
	if status.Code(err) != codes.Internal || strings.Count(log.String(), "nil pointer") != 1 {
		t.Errorf("got %v, and the log %s", err, &log)
	}
}

// The watcher holds the encoded revision, and then needs several times that for JSON.
func TestWatcherInJSONDoesNotWaitForItself(t *testing.T) {
	synctest.Test(t, watcherInJSONDoesNotWaitForItself)
}

func watcherInJSONDoesNotWaitForItself(t *testing.T) {
	r := newVirtualRig(t, withSmallMemory)
	r.fill("k", 128, 64<<10)
	const create = `{"create_request":{"key":"aw==","range_end":"bA==","prev_kv":true}}`
	lines := bufio.NewReader(r.request(http.MethodPost, "/v3/watch", strings.NewReader(create)).Body)
	must(lines.ReadString('\n'))
	start := time.Now()
	r.deletePrefix("k")
	line := must(lines.ReadString('\n'))
	waited := time.Since(start)
	if !strings.Contains(line, "too large for this watcher") || waited >= spanPatience {
		t.Errorf("after %v, the watcher gets %.200s", waited, line)
	}
}

// The test takes the place of the gateway, and needs a long time to turn each fragment into JSON. Meanwhile the next
// fragment waits for the memory of its connection.
func TestSlowEncodingCancelsNoWatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newVirtualRig(t, withSmallMemory)
		s := r.server()
		c := &client{
			socket: must(r.connect(r.ctx, "", "")), listener: &s.Listeners[0], open: r.ctx,
			account: s.budget.Open(0, func() {}), spans: semaphore.NewWeighted(s.spanRoom()),
		}
		c.Conn = c.socket
		c.ending.runnable = s.runnable
		defer c.socket.Close()
		ctx, cancel := context.WithCancel(peer.NewContext(r.ctx, &peer.Peer{AuthInfo: c}))
		defer cancel()
		keys := r.fill("k", 3, 1<<20)
		create := &pb.WatchCreateRequest{Key: []byte("k"), RangeEnd: []byte("l"), PrevKv: true, Fragment: true}
		w := watchOn(ctx, inMemory{s}, create)
		r.deletePrefix("k")
		for keys > 0 {
			answer := must(w.Recv())
			if answer.Canceled {
				t.Fatalf("OWN-DELAY: %s", answer.CancelReason)
			}
			keys -= len(answer.Events)
			time.Sleep(2 * spanPatience)
		}
	})
}

// gRPC drops the answer to a call that is canceled at a certain moment, and does not free it. Only a real clock can
// cancel a call at that moment.
func TestCanceledCallsReturnTheirMemory(t *testing.T) {
	testlong.Test(t, "large data")
	t.Parallel()
	r := newRig(t, withSmallMemory)
	r.put("k", strings.Repeat("x", 10_000))
	var all sync.WaitGroup
	for range 32 {
		all.Go(func() {
			for i := range 200 {
				ctx, cancel := context.WithCancel(r.ctx)
				time.AfterFunc(time.Duration(i)*8*time.Microsecond, cancel)
				_, _ = r.Range(ctx, &pb.RangeRequest{Key: []byte("k"), Serializable: true})
			}
		})
	}
	all.Wait()
	testwait.Until(t, func() bool { return r.budget().Used() == connectionBytes }, "the return of all answers")
}

// A transaction that reads too many keys says whether it has written.
func TestTooManyReads(t *testing.T) { synctest.Test(t, tooManyReads) }

func tooManyReads(t *testing.T) {
	r := newVirtualRig(t)
	r.fill("k", 2560, 1)
	all := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: everything()}}
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: []byte("p")}}}
	reads := slices.Repeat([]*pb.RequestOp{all}, 127)
	const limit = "the transaction reads too many keys; use fewer or smaller ranges"
	_, err := r.Txn(r.ctx, &pb.TxnRequest{Success: reads, Failure: []*pb.RequestOp{put}})
	wantError(t, err, status.Error(codes.ResourceExhausted, limit))
	_, err = r.Txn(r.ctx, &pb.TxnRequest{Success: append(reads, put)})
	wantError(t, err, status.Error(codes.ResourceExhausted, "the writes have taken effect, but "+limit))
	if n := r.count(); n != 2561 {
		t.Errorf("the store has %d keys", n)
	}
}
