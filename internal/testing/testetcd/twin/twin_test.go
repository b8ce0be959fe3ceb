// SPDX-License-Identifier: Apache-2.0

package twin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"net/url"
	"slices"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"

	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testmutant"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testseed"
)

const (
	// requestsPerSeed is the least number of requests that one pair of servers gets.
	requestsPerSeed = 1000
	// patience bounds each wait for a server.
	patience = 30 * time.Second
)

func TestMain(m *testing.M) { cluster.Main(m) }

func TestTwin(t *testing.T) { runTwins(t, 2, 100, func(w *twins) func() { return w.step }) }

// runTwins runs a number of seeds. prepare returns the step for a new pair of servers.
func runTwins(t *testing.T, few, many uint64, prepare func(*twins) func()) {
	var mu sync.Mutex
	outcomes := map[string]int{}
	testseed.Each(t, few, many, func(seed uint64) (bad string) {
		passed := t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := start(t, seed)
			step := prepare(w)
			for w.requests < requestsPerSeed {
				step()
			}
			if !w.hasUsers {
				w.settle()
			}
			w.outcomes["requests"] = w.requests
			mu.Lock()
			defer mu.Unlock()
			for outcome, n := range w.outcomes {
				outcomes[outcome] += n
			}
		})
		if !passed {
			return "the twins differ"
		}
		return ""
	})
	for _, outcome := range slices.Sorted(maps.Keys(outcomes)) {
		t.Logf("%7d %s", outcomes[outcome], outcome)
	}
}

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { cluster.RunMutants(t, "TestTwin") }

// The indexes of the two sides.
const (
	etcd = iota
	evensong
)

var sideNames = [2]string{"etcd", "Evensong"}

// twins are two servers that have had the same requests.
type twins struct {
	generator
	t        *testing.T
	conns    [2]*grpc.ClientConn
	tokens   [2]string // for the next requests
	streams  []*watchStream
	requests int
	outcomes map[string]int // shows what the requests have reached
	began    time.Time
}

func start(t *testing.T, seed uint64) *twins {
	w := &twins{t: t, outcomes: map[string]int{}, began: time.Now()}
	w.generator = newGenerator(rand.New(rand.NewPCG(seed, 0)))
	flags := []string{"--data-durability", "memory", "--etcd-progress-interval", "10m"} // as etcd by default
	c := cluster.Start(t, cluster.Options{Daemons: 1, Flags: flags})
	for side, address := range [2]string{startEtcd(t), c.Daemons[0].Etcd} {
		conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		w.conns[side] = conn
	}
	for range 2 {
		w.streams = append(w.streams, w.openStream())
	}
	return w
}

// startEtcd starts one member of etcd in this process, and returns its address.
func startEtcd(t *testing.T) string {
	port := testport.Reserve(t)
	at := func(port int) []url.URL { return []url.URL{{Scheme: "http", Host: fmt.Sprint("127.0.0.1:", port)}} }
	cfg := embed.NewConfig()
	cfg.Dir, cfg.UnsafeNoFsync, cfg.EnableGRPCGateway = t.TempDir(), true, false
	cfg.BcryptCost = uint(bcrypt.MinCost)
	cfg.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	cfg.ListenClientUrls, cfg.AdvertiseClientUrls = at(port), at(port)
	cfg.ListenPeerUrls, cfg.AdvertisePeerUrls = at(port+1), at(port+1)
	cfg.InitialCluster = cfg.InitialClusterFromName(cfg.Name)
	e, err := embed.StartEtcd(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(e.Close)
	select {
	case <-e.Server.ReadyNotify():
	case <-time.After(patience):
		t.Fatal("etcd does not start")
	}
	return at(port)[0].Host
}

// step sends one request, or a few that belong together.
func (w *twins) step() {
	switch n := w.IntN(1000); {
	case n < 200:
		w.put(w.putRequest())
	case n < 400:
		unary[pb.RangeResponse](w, pb.KV_Range_FullMethodName, w.rangeRequest())
	case n < 460:
		w.rangeStream()
	case n < 510:
		unary[pb.DeleteRangeResponse](w, pb.KV_DeleteRange_FullMethodName, w.deleteRequest())
	case n < 820:
		w.txn(w.txnRequest())
	case n < 830:
		w.txn(w.longTxn())
	case n < 832:
		w.fill()
	case n < 834:
		w.putLarge()
	case n < 846:
		w.compact()
	case n < 940:
		w.leaseStep()
	default:
		w.watchStep(pick(w.Rand, w.streams...))
	}
}

// A call sends a request to one side.
type call func(ctx context.Context, conn *grpc.ClientConn, request proto.Message) (proto.Message, error)

// compare makes a call on both sides, and fails unless the answers are equal. It returns them, or nil after an error.
func (w *twins) compare(method string, request proto.Message, do call) (answers [2]proto.Message) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), patience)
	defer cancel()
	w.requests++
	var errs [2]error
	var plain [2]proto.Message
	for side, sent := range [2]proto.Message{requestForEtcd(request), request} {
		if answers[side], errs[side] = do(w.withToken(ctx, side), w.conns[side], sent); errs[side] != nil {
			answers[side] = nil
		} else {
			plain[side] = w.normalize(request, answers[side])
		}
	}
	want, got := status.Convert(errs[etcd]), status.Convert(errs[evensong])
	if want.Code() != got.Code() || want.Message() != got.Message() || !proto.Equal(plain[etcd], plain[evensong]) {
		w.t.Fatalf("answer: request %d at revision %d, compacted %d: %s %s\n    etcd: %v %s\nEvensong: %v %s",
			w.requests, w.revision, w.compacted, method, show(request),
			errs[etcd], show(plain[etcd]), errs[evensong], show(plain[evensong]))
	}
	if a, ok := answers[etcd].(interface{ GetHeader() *pb.ResponseHeader }); ok {
		w.revision = max(w.revision, a.GetHeader().GetRevision())
	}
	if want.Code() == codes.ResourceExhausted { // the text has the size
		want = status.New(want.Code(), "")
	}
	w.outcomes[fmt.Sprint(method, " ", want.Code(), " ", want.Message())]++
	return answers
}

func (w *twins) withToken(ctx context.Context, side int) context.Context {
	if w.tokens[side] == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "token", w.tokens[side])
}

func show(m proto.Message) string {
	if m == nil {
		return ""
	}
	return fmt.Sprintf("{%.4000s}", prototext.MarshalOptions{}.Format(m))
}

// unary compares a call with one answer. It returns the answers, which are nil after an error.
func unary[A any, P interface {
	*A
	proto.Message
}](w *twins, method string, request proto.Message) (out [2]P) {
	w.t.Helper()
	answers := w.compare(method, request,
		func(ctx context.Context, conn *grpc.ClientConn, r proto.Message) (proto.Message, error) {
			answer := P(new(A))
			return answer, conn.Invoke(ctx, method, r, answer)
		})
	for side := range answers {
		out[side], _ = answers[side].(P)
	}
	return out
}

func (w *twins) put(r *pb.PutRequest) { unary[pb.PutResponse](w, pb.KV_Put_FullMethodName, r) }

func (w *twins) txn(r *pb.TxnRequest) { unary[pb.TxnResponse](w, pb.KV_Txn_FullMethodName, r) }

func (w *twins) rangeStream() {
	w.compare(pb.KV_RangeStream_FullMethodName, w.streamRequest(),
		func(ctx context.Context, conn *grpc.ClientConn, r proto.Message) (proto.Message, error) {
			stream, err := pb.NewKVClient(conn).RangeStream(ctx, r.(*pb.RangeRequest))
			whole := &pb.RangeResponse{}
			for err == nil {
				var part *pb.RangeStreamResponse
				if part, err = stream.Recv(); err == nil && whole.Header != nil {
					return nil, errors.New("a part follows the header")
				}
				proto.Merge(whole, part.GetRangeResponse())
			}
			if errors.Is(err, io.EOF) {
				err = nil
			}
			return whole, err
		})
}

// fill writes up to 6,400 keys. Reads and events of so many take other paths in the daemon.
func (w *twins) fill() {
	for i := range pick(w.Rand, 1, 3, 50) {
		r, lease := &pb.TxnRequest{}, w.lease()
		for k := range maxOps {
			put := &pb.PutRequest{Key: fillKey(i*maxOps + k), Value: w.value(), Lease: lease}
			r.Success = append(r.Success, putOp(put))
		}
		w.txn(r)
	}
}

// putLarge writes values near the limits. It then replaces them, so that later answers stay small.
func (w *twins) putLarge() {
	const limit, margin = 3 << 19, 64
	key := w.key()
	for range 2 {
		size := pick(w.Rand, 1<<20+1, limit-margin-len(key), limit+1, 2<<20+1)
		r := &pb.PutRequest{Key: key, Value: slices.Repeat([]byte{byte(w.Int())}, size), PrevKv: true}
		if w.oneIn(2) {
			w.put(r)
		} else {
			w.txn(&pb.TxnRequest{Success: []*pb.RequestOp{putOp(r)}})
		}
	}
	w.rangeStream()
	w.put(&pb.PutRequest{Key: key, PrevKv: true})
}

func (w *twins) compact() {
	w.settle()
	r := &pb.CompactionRequest{Revision: w.someRevision(), Physical: w.oneIn(2)}
	if unary[pb.CompactionResponse](w, pb.KV_Compact_FullMethodName, r)[etcd] != nil {
		w.compacted = r.Revision
	}
}

func (w *twins) leaseStep() {
	id := pick(w.Rand, leaseIDs...)
	switch n := w.IntN(20); {
	case n < 7:
		tooLong := pick[int64](w.Rand, 9_000_000_001, math.MaxInt64)
		ttl := pick(w.Rand, 3600, 3600, 86400, 9_000_000_000, tooLong)
		unary[pb.LeaseGrantResponse](w, pb.Lease_LeaseGrant_FullMethodName, &pb.LeaseGrantRequest{ID: id, TTL: ttl})
	case n < 8:
		w.grantShort()
	case n < 10:
		r := &pb.LeaseRevokeRequest{ID: pick(w.Rand, id, id, id, 0)}
		unary[pb.LeaseRevokeResponse](w, pb.Lease_LeaseRevoke_FullMethodName, r)
	case n < 16:
		r := &pb.LeaseTimeToLiveRequest{ID: pick(w.Rand, id, id, id, 0), Keys: !w.oneIn(4)}
		unary[pb.LeaseTimeToLiveResponse](w, pb.Lease_LeaseTimeToLive_FullMethodName, r)
	case n < 17:
		unary[pb.LeaseLeasesResponse](w, pb.Lease_LeaseLeases_FullMethodName, &pb.LeaseLeasesRequest{})
	default:
		r := &pb.LeaseKeepAliveRequest{ID: pick(w.Rand, id, id, id, 0)}
		w.compare(pb.Lease_LeaseKeepAlive_FullMethodName, r, renew)
	}
}

// grantShort lets the servers choose an ID for a short lease. It revokes the lease before any other request sees it.
func (w *twins) grantShort() {
	r := &pb.LeaseGrantRequest{TTL: pick[int64](w.Rand, math.MinInt64, -1, 0, 1, 2, 3)}
	for side, granted := range unary[pb.LeaseGrantResponse](w, pb.Lease_LeaseGrant_FullMethodName, r) {
		if granted == nil { // the client has not logged in
			return
		}
		leases := pb.NewLeaseClient(w.conns[side])
		_, err := leases.LeaseRevoke(w.withToken(w.t.Context(), side), &pb.LeaseRevokeRequest{ID: granted.GetID()})
		if err != nil && status.Code(err) != codes.NotFound { // it has expired on a slow machine
			w.t.Fatal(err)
		}
	}
}

// renew renews a lease on a stream of its own, which must then end without an error.
func renew(ctx context.Context, conn *grpc.ClientConn, r proto.Message) (proto.Message, error) {
	stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(stream.Send(r.(*pb.LeaseKeepAliveRequest)), stream.CloseSend()); err != nil {
		return nil, err
	}
	answer, err := stream.Recv()
	if err != nil {
		return nil, err
	}
	if _, err := stream.Recv(); !errors.Is(err, io.EOF) {
		return nil, errors.Join(errors.New("the stream does not end"), err)
	}
	return answer, nil
}
