// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"evensong/internal/proto/data"
)

// answers makes random results, each with the answer that the generated structures give it.
type answers struct{ *rand.Rand }

func (r answers) number() int64 { return r.Int64N(1 << r.IntN(54)) }

func (r answers) keys(most int) (ours []data.KeyValue, theirs []*mvccpb.KeyValue) {
	for range r.IntN(most + 1) {
		kv := data.KeyValue{
			Key: make([]byte, 1+r.IntN(1<<r.IntN(16))), Value: slices.Repeat([]byte("v"), r.IntN(1<<r.IntN(19))),
			Create: r.number(), Mod: r.number(), Version: r.number(), Lease: []int64{0, 1, math.MinInt64}[r.IntN(3)],
		}
		ours = append(ours, kv)
		theirs = append(theirs, &mvccpb.KeyValue{
			Key: kv.Key, Value: kv.Value, Version: kv.Version, Lease: kv.Lease,
			CreateRevision: kv.Create, ModRevision: kv.Mod,
		})
	}
	return ours, theirs
}

func (r answers) txn(h *pb.ResponseHeader, depth int) (data.Op, data.Result, *pb.TxnResponse) {
	var ops []data.Op
	all := data.Result{Succeeded: r.IntN(2) == 0, Revision: h.Revision}
	want := &pb.TxnResponse{Header: h, Succeeded: all.Succeeded}
	for range r.IntN(4) {
		op := data.Op{Kind: data.OpKind(1 + r.IntN(3+min(depth, 1)))}
		result := data.Result{Revision: r.number(), Count: r.number(), More: r.IntN(2) == 0}
		h := &pb.ResponseHeader{Revision: result.Revision}
		var keys []*mvccpb.KeyValue
		answer := &pb.ResponseOp{}
		switch op.Kind {
		case data.OpRange:
			result.KVs, keys = r.keys(20)
			answer.Response = &pb.ResponseOp_ResponseRange{
				ResponseRange: &pb.RangeResponse{Header: h, Kvs: keys, More: result.More, Count: result.Count},
			}
		case data.OpPut:
			result.KVs, keys = r.keys(1)
			answer.Response = &pb.ResponseOp_ResponsePut{
				ResponsePut: &pb.PutResponse{Header: h, PrevKv: append(keys, nil)[0]},
			}
		case data.OpDelete:
			result.KVs, keys = r.keys(3)
			answer.Response = &pb.ResponseOp_ResponseDeleteRange{
				ResponseDeleteRange: &pb.DeleteRangeResponse{Header: h, Deleted: result.Count, PrevKvs: keys},
			}
		case data.OpTxn:
			var inner *pb.TxnResponse
			op, result, inner = r.txn(h, depth-1)
			answer.Response = &pb.ResponseOp_ResponseTxn{ResponseTxn: inner}
		}
		ops = append(ops, op)
		all.Results = append(all.Results, result)
		want.Responses = append(want.Responses, answer)
	}
	return data.Op{Kind: data.OpTxn, Txn: &data.Txn{Then: ops, Else: ops}}, all, want
}

func TestEncodingEqualsProtobuf(t *testing.T) {
	for seed := range uint64(300) {
		r := answers{rand.New(rand.NewPCG(seed, 0))}
		h := &pb.ResponseHeader{ClusterId: r.Uint64(), MemberId: r.Uint64(), Revision: r.number(), RaftTerm: r.Uint64()}
		op, result, want := r.txn(h, 2)
		most := encodedBytes(&result, result.Size())
		e := newEncoder(most)
		e.answer(&op, &result, h)
		blocks := e.take()
		memory := 0
		for _, b := range blocks {
			memory += cap(b) + pieceCost
		}
		reserved := new(request).cost(most, 0)
		if memory > reserved {
			t.Errorf("seed %d: the answer takes %d bytes of %d reserved", seed, memory, reserved)
		}
		var got pb.TxnResponse
		wire := slices.Concat(blocks...)
		err := proto.Unmarshal(wire, &got)
		if err != nil || !proto.Equal(&got, want) || len(wire) != proto.Size(want) {
			t.Fatalf("seed %d: %d bytes differ from protobuf's %d: %v", seed, len(wire), proto.Size(want), err)
		}
		fields := 1 + int(numberOf(want.Succeeded)) + len(want.Responses)
		n := countFields(blocks)
		if n != fields {
			t.Errorf("seed %d: counted %d of %d fields", seed, n, fields)
		}
	}
}
