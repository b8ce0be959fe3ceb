// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"evensong/internal/proto/data"
)

// FuzzRequests checks that a transaction is refused as an invalid argument, or keeps within the bounds of the store.
func FuzzRequests(f *testing.F) {
	key := []byte("k")
	rest := &pb.DeleteRangeRequest{Key: key, RangeEnd: []byte{0}}
	ops := []*pb.RequestOp{
		{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key, SortTarget: 3}}},
		{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: key, Value: key, Lease: -1}}},
		{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: rest}},
	}
	inner := &pb.TxnRequest{Compare: []*pb.Compare{{Key: key, Target: pb.Compare_VALUE}}, Success: ops}
	nested := &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: inner}}
	outer := &pb.TxnRequest{Success: ops, Failure: []*pb.RequestOp{nested}}
	f.Add(must(proto.Marshal(inner)))
	f.Add(must(proto.Marshal(outer)))
	f.Add(must(proto.Marshal(&pb.TxnRequest{Success: []*pb.RequestOp{{}}})))
	f.Fuzz(func(t *testing.T, b []byte) {
		var r pb.TxnRequest
		counted := countOps(b, mostNesting, maxAllOps)
		if proto.Unmarshal(b, &r) != nil {
			return
		}
		v := converter{allOps: maxAllOps}
		txn, err := v.txn(&r, maxOps, mostNesting)
		if counted < min(v.ops, maxAllOps+1) {
			t.Fatalf("%v has %d operations, not %d", &r, v.ops, counted)
		}
		if err != nil {
			if status.Code(err) != codes.InvalidArgument {
				t.Fatalf("%v: %v", &r, err)
			}
			return
		}
		w, ok := writesOf(&txn)
		if writesTwice(&txn) == ok {
			t.Fatalf("%v is valid: %t, but the port finds the opposite", &r, ok)
		}
		if ok && txn.Writes() != (len(w.puts)+len(w.deletes) > 0) {
			t.Fatalf("%v has the writes %v", &r, w)
		}
		u := data.StoreUpdate{Do: data.StoreTxn, Txn: txn}
		if n := len(u.Append(nil)); len(b) <= data.MaxStoreValue && n > data.MaxStoreUpdate {
			t.Fatalf("a request of %d bytes is an update of %d", len(b), n)
		}
	})
}

func TestGRPCWithoutWireStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const line = "cannot reserve memory for requests"
		r := newVirtualRig(t)
		r.put("k", "v")
		r.request(http.MethodPost, "/v3/kv/range", strings.NewReader(rangeOfK))
		if r.logged(line) != 0 {
			t.Error("the port reports an error with this version of gRPC")
		}
		for range 2 {
			r.server().checkWire(&request{})
		}
		if n := r.logged(line); n != 1 {
			t.Errorf("%d errors in the log, want 1", n)
		}
	})
}
