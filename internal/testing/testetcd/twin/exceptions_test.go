// SPDX-License-Identifier: Apache-2.0

package twin

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// exceptions has every difference that the test permits. An entry changes the request for etcd, or the answers of both
// sides. An entry without a function names the code that avoids the difference.
var exceptions = []struct {
	reason  string
	request func(r proto.Message)
	answer  func(w *twins, r, a proto.Message)
}{
	// Each server chooses these for itself.
	{reason: "The IDs of cluster and member, and the term, only have to be set.", answer: hideIDs},
	{reason: "A lease ID that the server chooses only has to be positive.", answer: hideChosenLease},
	{reason: "A token only has to be set.", answer: hideToken},
	{reason: "The remaining time of a lease depends on the clock.", answer: roundRemainingTime},
	{reason: "etcd lists leases, and the keys of a lease, in no fixed order.", answer: sortLeases},
	{reason: "etcd's sort is not stable above 12 keys.", answer: sortTies},
	{reason: "The parts of a RangeStream have other sizes. rangeStream joins them."},
	{reason: "The grouping of events, and the revision in their header, depend on timing. watchSide.take joins them."},
	{reason: "Leases expire at other moments. Only grantShort makes short ones."},

	// Evensong differs on purpose.
	{reason: "With a sort target but no order, etcd applies the limit before it sorts.", request: sortAscending},
	{reason: "With such a request, etcd's RangeStream repeats or loses keys. streamRequest makes none."},
	{reason: "etcd omits the lease with keys_only, unless it sorts by value.", answer: hideLeaseOfKeys},
	{reason: "etcd crashes if ignore_value or ignore_lease follows a delete of the key. See mayCrashEtcd."},
	{reason: "etcd drops a progress request while a watcher catches up. Evensong answers later. progress asks again."},
	{reason: "etcd keeps a compacted watcher, which blocks its ID and all progress answers. create cancels it there."},
	{reason: "etcd's size limit includes some bytes of its own. putLarge keeps a distance from the limit."},
	{reason: "etcd also applies that limit to a nested Txn without writes. txnRequest and longTxn stay below it."},
	{reason: "etcd changes only a role's first range with a key, and adds the others again. grantKeys makes one."},
	{reason: "etcd's rights to a reversed range depend on the shape of its search tree. keyRange makes none for users."},
	{reason: "Evensong refuses keys above 65,535 bytes, and more than 8,192 items in a whole Txn. None is sent."},
}

// requestForEtcd returns the request to which etcd gives the answer that Evensong must give.
func requestForEtcd(request proto.Message) proto.Message {
	request = proto.Clone(request)
	for _, e := range exceptions {
		if e.request != nil {
			walkRequest(request, e.request)
		}
	}
	return request
}

// normalize returns a copy of an answer without the permitted differences.
func (w *twins) normalize(request, answer proto.Message) proto.Message {
	answer = proto.Clone(answer)
	walkAnswer(request, answer, func(r, a proto.Message) {
		for _, e := range exceptions {
			if e.answer != nil {
				e.answer(w, r, a)
			}
		}
	})
	return answer
}

// inner returns the message in a RequestOp or ResponseOp; nil: it is empty.
func inner(op proto.Message) proto.Message {
	m := op.ProtoReflect()
	if field := m.WhichOneof(m.Descriptor().Oneofs().Get(0)); field != nil {
		return m.Get(field).Message().Interface()
	}
	return nil
}

// walkRequest visits a request, and the operations of all its branches.
func walkRequest(request proto.Message, visit func(proto.Message)) {
	visit(request)
	if r, ok := request.(*pb.TxnRequest); ok {
		for _, op := range slices.Concat(r.Success, r.Failure) {
			walkRequest(inner(op), visit)
		}
	}
}

// walkAnswer visits an answer and all answers in it, each with its request.
func walkAnswer(request, answer proto.Message, visit func(r, a proto.Message)) {
	visit(request, answer)
	r, _ := request.(*pb.TxnRequest)
	if a, ok := answer.(*pb.TxnResponse); ok {
		ops := r.GetFailure()
		if a.Succeeded {
			ops = r.GetSuccess()
		}
		for i := range min(len(ops), len(a.Responses)) {
			walkAnswer(inner(ops[i]), inner(a.Responses[i]), visit)
		}
	}
}

func hideIDs(_ *twins, _, answer proto.Message) {
	if a, ok := answer.(interface{ GetHeader() *pb.ResponseHeader }); ok && a.GetHeader() != nil {
		h := a.GetHeader()
		h.ClusterId, h.MemberId, h.RaftTerm = min(h.ClusterId, 1), min(h.MemberId, 1), min(h.RaftTerm, 1)
	}
}

func hideToken(_ *twins, _, answer proto.Message) {
	if a, ok := answer.(*pb.AuthenticateResponse); ok {
		a.Token = fmt.Sprint(a.Token != "")
	}
}

func hideChosenLease(_ *twins, request, answer proto.Message) {
	if a, ok := answer.(*pb.LeaseGrantResponse); ok && request.(*pb.LeaseGrantRequest).ID == 0 {
		a.ID = min(a.ID, 1)
	}
}

func roundRemainingTime(w *twins, _, answer proto.Message) {
	most := int64(time.Since(w.began)/time.Second) + 2
	a, ok := answer.(*pb.LeaseTimeToLiveResponse)
	if ok && a.TTL > 0 && a.TTL < a.GrantedTTL && a.TTL >= a.GrantedTTL-most {
		a.TTL = a.GrantedTTL - 1
	}
}

func sortLeases(_ *twins, _, answer proto.Message) {
	switch a := answer.(type) {
	case *pb.LeaseTimeToLiveResponse:
		slices.SortFunc(a.Keys, bytes.Compare)
	case *pb.LeaseLeasesResponse:
		slices.SortFunc(a.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	}
}

// sortTies orders keys that are equal in the sort target. If the limit cuts through such keys, only that field counts.
func sortTies(_ *twins, request, answer proto.Message) {
	r, _ := request.(*pb.RangeRequest)
	a, _ := answer.(*pb.RangeResponse)
	if r.GetSortTarget() == pb.RangeRequest_KEY || a.GetCount() <= 12 {
		return
	}
	target := func(kv *mvccpb.KeyValue) *mvccpb.KeyValue {
		switch r.SortTarget {
		case pb.RangeRequest_VERSION:
			return &mvccpb.KeyValue{Version: kv.Version}
		case pb.RangeRequest_CREATE:
			return &mvccpb.KeyValue{CreateRevision: kv.CreateRevision}
		case pb.RangeRequest_MOD:
			return &mvccpb.KeyValue{ModRevision: kv.ModRevision}
		default:
			return &mvccpb.KeyValue{Value: kv.Value}
		}
	}
	for rest := a.Kvs; len(rest) > 0; {
		n, first := 1, target(rest[0])
		for n < len(rest) && proto.Equal(target(rest[n]), first) {
			n++
		}
		slices.SortFunc(rest[:n], func(a, b *mvccpb.KeyValue) int { return bytes.Compare(a.Key, b.Key) })
		if n == len(rest) && a.More {
			copy(rest, slices.Repeat([]*mvccpb.KeyValue{first}, n))
		}
		rest = rest[n:]
	}
}

func sortsWithoutOrder(r *pb.RangeRequest) bool {
	return r.GetSortTarget() != pb.RangeRequest_KEY && r.GetSortOrder() == pb.RangeRequest_NONE
}

func sortAscending(request proto.Message) {
	if r, ok := request.(*pb.RangeRequest); ok && sortsWithoutOrder(r) && r.Limit > 0 {
		r.SortOrder = pb.RangeRequest_ASCEND
	}
}

func hideLeaseOfKeys(_ *twins, request, answer proto.Message) {
	if r, ok := request.(*pb.RangeRequest); ok && r.KeysOnly && r.SortTarget != pb.RangeRequest_VALUE {
		a, _ := answer.(*pb.RangeResponse)
		for _, kv := range a.GetKvs() {
			kv.Lease = 0
		}
	}
}

// mayCrashEtcd reports whether a transaction has a put that needs its key, and a delete without an end. Only such a
// delete passes the check for duplicates, and can remove the key before the put.
func mayCrashEtcd(r *pb.TxnRequest) bool {
	needsKey, deletes := false, false
	walkRequest(r, func(op proto.Message) {
		switch op := op.(type) {
		case *pb.PutRequest:
			needsKey = needsKey || op.IgnoreValue || op.IgnoreLease
		case *pb.DeleteRangeRequest:
			deletes = deletes || string(op.RangeEnd) == "\x00"
		}
	})
	return needsKey && deletes
}
