// SPDX-License-Identifier: Apache-2.0

package twin

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// maxOps is etcd's limit for each list of a transaction.
const maxOps = 128

var leaseIDs = []int64{1, 2, 7, -1, math.MaxInt64, math.MinInt64 + 1}

// generator makes random requests. Some of them are wrong.
type generator struct {
	*rand.Rand
	keys                [][]byte // sorted
	revision, compacted int64    // of both servers
	hasUsers            bool     // then the streams have no watchers, and no range is reversed
}

// newGenerator chooses keys that begin each other, and that have the bytes with a meaning in ranges and encodings.
func newGenerator(r *rand.Rand) generator {
	g := generator{Rand: r, revision: 1}
	for range pick(r, 6, 20, 60) {
		var key []byte
		for range 1 + r.IntN(3) {
			key = append(key, pick[byte](r, 0, 0, 1, 'a', 'a', 'm', 0x80, 0xff, 0xff))
		}
		g.keys = append(g.keys, key)
	}
	if g.oneIn(4) {
		g.keys = append(g.keys, bytes.Repeat([]byte{pick[byte](r, 0, 'a')}, pick(r, 1025, 65535)))
	}
	slices.SortFunc(g.keys, bytes.Compare)
	return g
}

func pick[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

func fillKey(i int) []byte { return fmt.Appendf(nil, "m/%04d", i) }

func (g *generator) key() []byte {
	switch n := g.IntN(200); {
	case n == 0:
		return nil
	case n < 10:
		return fillKey(g.IntN(300))
	}
	return pick(g.Rand, g.keys...)
}

// keyRange returns a key, and in one of so many cases an end.
func (g *generator) keyRange(ranges int) (key, end []byte) {
	key = g.key()
	if !g.oneIn(ranges) {
		return key, nil
	}
	other := g.key()
	switch g.IntN(8) {
	case 0:
		return []byte{0}, []byte{0}
	case 1:
		return key, []byte{0}
	case 2:
		if !g.hasUsers {
			return key, other // may be empty or reversed
		}
	case 3:
		return key, append(slices.Clip(key), pick[byte](g.Rand, 0, 0xff))
	}
	if bytes.Compare(key, other) > 0 {
		return other, key
	}
	return key, other
}

func (g *generator) value() []byte {
	if g.oneIn(10) {
		return bytes.Repeat([]byte{byte(g.Int())}, g.IntN(600))
	}
	return []byte(pick(g.Rand, "", "\x00", "a", "ab", "b", "\xff\xfe"))
}

func (g *generator) lease() int64 {
	if g.oneIn(4) {
		return pick(g.Rand, leaseIDs...)
	}
	return 0
}

// someRevision prefers the borders of the history.
func (g *generator) someRevision() int64 {
	switch g.IntN(12) {
	case 0:
		return pick[int64](g.Rand, math.MinInt64, -2, -1, 0, 1, math.MaxInt64)
	case 1, 2:
		return g.compacted + g.Int64N(3) - 1
	case 3, 4:
		return g.revision + g.Int64N(3) - 1
	}
	return g.compacted + g.Int64N(g.revision-g.compacted+1)
}

// maybeRevision returns a revision in one of so many cases, and else zero.
func (g *generator) maybeRevision(n int) int64 {
	if g.oneIn(n) {
		return g.someRevision()
	}
	return 0
}

// enum returns a value below n, and rarely one that the API does not know.
func (g *generator) enum(n int32) int32 {
	if g.oneIn(100) {
		return pick(g.Rand, -1, n)
	}
	return g.Int32N(n)
}

func (g *generator) rangeRequest() *pb.RangeRequest {
	r := &pb.RangeRequest{
		Revision: g.maybeRevision(3), Serializable: g.oneIn(4), KeysOnly: g.oneIn(5), CountOnly: g.oneIn(10),
		Limit: pick[int64](g.Rand, 0, 0, 0, 0, 1, 1, 2, 3, 10, 100, -1, math.MaxInt64),
	}
	r.Key, r.RangeEnd = g.keyRange(pick(g.Rand, 1, 2))
	if g.oneIn(3) {
		r.SortOrder, r.SortTarget = pb.RangeRequest_SortOrder(g.enum(3)), pb.RangeRequest_SortTarget(g.enum(5))
	}
	if g.oneIn(5) {
		r.MinModRevision, r.MaxModRevision = g.maybeRevision(3), g.maybeRevision(3)
		r.MinCreateRevision, r.MaxCreateRevision = g.maybeRevision(3), g.maybeRevision(3)
	}
	return r
}

func (g *generator) streamRequest() *pb.RangeRequest {
	for {
		if r := g.rangeRequest(); !sortsWithoutOrder(r) {
			return r
		}
	}
}

func (g *generator) putRequest() *pb.PutRequest {
	r := &pb.PutRequest{Key: g.key(), PrevKv: g.oneIn(2), IgnoreValue: g.oneIn(15), IgnoreLease: g.oneIn(15)}
	if !r.IgnoreValue || g.oneIn(8) {
		r.Value = g.value()
	}
	if !r.IgnoreLease || g.oneIn(3) {
		r.Lease = g.lease()
	}
	return r
}

func (g *generator) deleteRequest() *pb.DeleteRangeRequest {
	r := &pb.DeleteRangeRequest{PrevKv: g.oneIn(2)}
	r.Key, r.RangeEnd = g.keyRange(4)
	return r
}

func (g *generator) comparison() *pb.Compare {
	c := &pb.Compare{Result: pb.Compare_CompareResult(g.enum(4)), Target: pb.Compare_CompareTarget(g.enum(5))}
	c.Key, c.RangeEnd = g.keyRange(4)
	operand := c.Target
	if g.oneIn(20) { // it is missing, or belongs to another target
		operand = pb.Compare_CompareTarget(g.IntN(6))
	}
	switch operand {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: g.Int64N(5) - 1}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: g.maybeRevision(2)}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: g.maybeRevision(2)}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: g.value()}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: g.lease()}
	}
	return c
}

func putOp(r *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: r}}
}

func txnOp(r *pb.TxnRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: r}}
}

func rangeOp(r *pb.RangeRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: r}}
}

func (g *generator) txnRequest() *pb.TxnRequest {
	for {
		if r := g.nestedTxn(3); !mayCrashEtcd(r) && proto.Size(r) < 1<<20 {
			return r
		}
	}
}

func (g *generator) nestedTxn(depth int) *pb.TxnRequest {
	r := &pb.TxnRequest{}
	for range pick(g.Rand, 0, 1, 1, 1, 2, 3) {
		r.Compare = append(r.Compare, g.comparison())
	}
	for _, ops := range []*[]*pb.RequestOp{&r.Success, &r.Failure} {
		for range g.IntN(depth + 2) {
			*ops = append(*ops, g.operation(depth))
		}
	}
	return r
}

func (g *generator) operation(depth int) *pb.RequestOp {
	switch n := g.IntN(400); {
	case n == 0:
		return &pb.RequestOp{}
	case n < 50 && depth > 0:
		return txnOp(g.nestedTxn(depth - 1))
	case n < 120:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: g.deleteRequest()}}
	case n < 260:
		return putOp(g.putRequest())
	}
	return rangeOp(g.rangeRequest())
}

// longTxn returns nested transactions whose longest lists together are near the limit.
func (g *generator) longTxn() *pb.TxnRequest {
	var r *pb.TxnRequest
	key := fillKey(g.IntN(300))
	read, test := rangeOp(&pb.RangeRequest{Key: key, CountOnly: true}), g.comparison()
	test.Key, test.RangeEnd = key, nil
	for left := maxOps - 1 + g.IntN(3); left > 0; {
		n := pick(g.Rand, 1, 1+g.IntN(left), left)
		left -= n
		outer := &pb.TxnRequest{}
		switch g.IntN(3) {
		case 0:
			outer.Compare = slices.Repeat([]*pb.Compare{test}, n)
		case 1:
			outer.Success = slices.Repeat([]*pb.RequestOp{read}, n)
		default:
			outer.Failure = slices.Repeat([]*pb.RequestOp{read}, n)
		}
		if r != nil {
			outer.Success = append(outer.Success[:max(len(outer.Success)-1, 0)], txnOp(r))
		}
		r = outer
	}
	return r
}

func (g *generator) watchRequest() *pb.WatchCreateRequest {
	r := &pb.WatchCreateRequest{PrevKv: g.oneIn(2), Fragment: g.oneIn(3), ProgressNotify: g.oneIn(4)}
	r.Key, r.RangeEnd = g.keyRange(pick(g.Rand, 1, 2))
	r.WatchId = pick[int64](g.Rand, 0, 0, 0, 0, 1, 3, 20, -2, math.MaxInt64)
	r.StartRevision = pick(g.Rand, 0, g.revision+1+g.Int64N(4), min(g.someRevision(), g.revision+1))
	for range pick(g.Rand, 0, 0, 0, 1, 1, 2) {
		r.Filters = append(r.Filters, pb.WatchCreateRequest_FilterType(g.enum(2)))
	}
	return r
}
