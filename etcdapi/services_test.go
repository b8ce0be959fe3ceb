// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"evensong/internal/proto/data"
	"evensong/internal/testing/testlong"
)

func TestKeysAndTheirErrors(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testKeysAndTheirErrors)
}

func testKeysAndTheirErrors(t *testing.T) {
	r, key := newVirtualRig(t), []byte("k")
	if revision := r.put("k", "1"); revision != 2 { // also the first call of a new port succeeds
		t.Errorf("the first put has revision %d", revision)
	}
	r.put("k", "")
	if kv := must(r.Range(r.ctx, &pb.RangeRequest{Key: key, Revision: 2})).Kvs[0]; string(kv.Value) != "1" {
		t.Errorf("revision 2 has %v", kv)
	}
	must(r.Compact(r.ctx, &pb.CompactionRequest{Revision: 3}))
	r.put(strings.Repeat("k", data.MaxStoreKey), strings.Repeat("v", data.MaxStoreValue-data.MaxStoreKey-16))

	large := make([]byte, receiveBytes)
	put := func(q *pb.PutRequest) error { return failure(r.Put(r.ctx, q)) }
	get := func(q *pb.RangeRequest) error { return failure(r.Range(r.ctx, q)) }
	op := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key}}}
	puts := func(n int) error {
		return failure(r.Txn(r.ctx, &pb.TxnRequest{Failure: slices.Repeat([]*pb.RequestOp{op}, n)}))
	}
	wantError(t, put(&pb.PutRequest{}), rpctypes.ErrGRPCEmptyKey)
	wantError(t, put(&pb.PutRequest{Key: key, Lease: 7}), rpctypes.ErrGRPCLeaseNotFound)
	wantError(t, put(&pb.PutRequest{Key: key, Value: large[:data.MaxStoreValue]}), rpctypes.ErrGRPCRequestTooLarge)
	wantError(t, put(&pb.PutRequest{Key: make([]byte, data.MaxStoreKey+1)}), errLongKey)
	wantError(t, get(&pb.RangeRequest{Key: key, Revision: 2}), rpctypes.ErrGRPCCompacted)
	wantError(t, get(&pb.RangeRequest{Key: key, Revision: 99}), rpctypes.ErrGRPCFutureRev)
	wantError(t, puts(2), rpctypes.ErrGRPCDuplicateKey)
	wantError(t, puts(maxOps+1), rpctypes.ErrGRPCTooManyOps)
	if err := put(&pb.PutRequest{Key: key, Value: large}); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("a put above the limit of gRPC: %v", err)
	}
	if out := must(r.DeleteRange(r.ctx, &pb.DeleteRangeRequest{Key: key, PrevKv: true})); out.PrevKvs[0].Version != 2 {
		t.Errorf("the delete answers %v", out)
	}
}

func TestLeaseService(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testLeaseService)
}

func testLeaseService(t *testing.T) {
	r := newVirtualRig(t)
	id := r.lease()
	must(r.Put(r.ctx, &pb.PutRequest{Key: []byte("k"), Lease: id}))
	if l := must(r.LeaseTimeToLive(r.ctx, &pb.LeaseTimeToLiveRequest{ID: id, Keys: true})); len(l.Keys) != 1 {
		t.Errorf("the lease is %v", l)
	}
	if l := must(r.LeaseLeases(r.ctx, &pb.LeaseLeasesRequest{})).Leases; len(l) != 1 || l[0].ID != id {
		t.Errorf("the leases are %v", l)
	}
	must(r.LeaseRevoke(r.ctx, &pb.LeaseRevokeRequest{ID: id}))
	if r.count() != 0 {
		t.Error("the key has outlived its lease")
	}
}

func TestOtherServices(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testOtherServices)
}

func testOtherServices(t *testing.T) {
	r := newVirtualRig(t)
	r.put("k", "")
	members := must(pb.NewClusterClient(r.conn).MemberList(r.ctx, &pb.MemberListRequest{Linearizable: true})).Members
	m := pb.NewMaintenanceClient(r.conn)
	st := must(m.Status(r.ctx, &pb.StatusRequest{}))
	if len(members) != 1 || members[0].ClientURLs[0] != r.EtcdURL() || st.Leader != members[0].ID ||
		st.Version != "3.7.0" {
		t.Errorf("the members are %v, and the status is %v", members, st)
	}
	check := must(grpc_health_v1.NewHealthClient(r.conn).Check(r.ctx, &grpc_health_v1.HealthCheckRequest{}))
	if check.Status != grpc_health_v1.HealthCheckResponse_SERVING {
		t.Errorf("the health is %v", check)
	}
	for method, want := range map[string]string{
		pb.Maintenance_MoveLeader_FullMethodName: "evensong drain",
		pb.Cluster_MemberAdd_FullMethodName:      "evensong data voters",
		"/other.Service/Method":                  "evensong help",
	} {
		err := r.conn.Invoke(r.ctx, method, &pb.StatusRequest{}, &pb.StatusResponse{})
		if status.Code(err) != codes.Unimplemented || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want Unimplemented with %q", method, err, want)
		}
	}
	if n := r.logged("the port for etcd's clients is ready"); n != 1 {
		t.Errorf("the log says %d times that the port is ready", n)
	}
}

func TestHugeRevisionAndLongRange(t *testing.T) {
	testlong.Test(t, "10,000 keys")
	t.Parallel()
	r, all := newRig(t), everything()
	n := r.fill("k", 10000, 400)
	parts, keys := 0, 0
	for stream := must(r.RangeStream(r.ctx, all)); ; parts++ {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		keys += len(must(part, err).RangeResponse.Kvs)
	}
	if keys != n || parts < 3 {
		t.Errorf("the stream has %d of %d keys in %d parts", keys, n, parts)
	}

	// Several streams get the revision in one message.
	var whole []pb.Watch_WatchClient
	create := &pb.WatchCreateRequest{Key: all.Key, RangeEnd: all.RangeEnd, PrevKv: true}
	for range 3 {
		whole = append(whole, r.watch(r.ctx, create))
	}
	create.Fragment = true
	fragments := r.watch(r.ctx, create)
	must(r.DeleteRange(r.ctx, &pb.DeleteRangeRequest{Key: all.Key, RangeEnd: all.RangeEnd}))
	counts := make(chan int)
	for _, w := range whole {
		go func() { counts <- len(must(w.Recv()).Events) }()
	}
	parts, keys = 0, 0
	for more := true; more; parts++ {
		part := must(fragments.Recv())
		keys, more = keys+len(part.Events), part.Fragment
	}
	if keys != n || parts < 3 {
		t.Errorf("the fragments have %d of %d events in %d parts", keys, n, parts)
	}
	for range whole {
		if got := <-counts; got != n {
			t.Errorf("a revision has %d of %d events", got, n)
		}
	}
}
