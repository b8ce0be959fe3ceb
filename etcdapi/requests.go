// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"evensong/internal/proto/data"
)

// These functions check the requests about keys, and convert them into transactions of package data.

// mostNesting bounds the transactions around a nested one.
const mostNesting = 128

var errLongKey = status.Errorf(codes.InvalidArgument, "the key is too long; use at most %d bytes", data.MaxStoreKey)

var sortFields = map[pb.RangeRequest_SortTarget]data.Field{
	pb.RangeRequest_KEY: data.FieldKey, pb.RangeRequest_VERSION: data.FieldVersion,
	pb.RangeRequest_CREATE: data.FieldCreate, pb.RangeRequest_MOD: data.FieldMod,
	pb.RangeRequest_VALUE: data.FieldValue,
}

func rangeOp(r *pb.RangeRequest) (data.Op, error) {
	field, known := sortFields[r.GetSortTarget()]
	switch {
	case len(r.GetKey()) == 0:
		return data.Op{}, rpctypes.ErrGRPCEmptyKey
	case !known || r.SortOrder < pb.RangeRequest_NONE || r.SortOrder > pb.RangeRequest_DESCEND:
		return data.Op{}, rpctypes.ErrGRPCInvalidSortOption
	}
	return data.Op{Kind: data.OpRange, Keys: data.Keys{Key: r.Key, End: r.RangeEnd}, Query: data.Query{
		Revision: r.Revision, Limit: r.Limit, SortBy: field, Descending: r.SortOrder == pb.RangeRequest_DESCEND,
		KeysOnly: r.KeysOnly, CountOnly: r.CountOnly,
		MinMod: r.MinModRevision, MaxMod: r.MaxModRevision,
		MinCreate: r.MinCreateRevision, MaxCreate: r.MaxCreateRevision,
	}}, nil
}

func putOp(r *pb.PutRequest) (data.Op, error) {
	switch {
	case len(r.GetKey()) == 0:
		return data.Op{}, rpctypes.ErrGRPCEmptyKey
	case r.IgnoreValue && len(r.Value) > 0:
		return data.Op{}, rpctypes.ErrGRPCValueProvided
	case r.IgnoreLease && r.Lease != 0:
		return data.Op{}, rpctypes.ErrGRPCLeaseProvided
	case len(r.Key) > data.MaxStoreKey:
		return data.Op{}, errLongKey
	}
	return data.Op{
		Kind: data.OpPut, Keys: data.Keys{Key: r.Key}, Value: r.Value, Lease: r.Lease,
		KeepValue: r.IgnoreValue, KeepLease: r.IgnoreLease, Previous: r.PrevKv,
	}, nil
}

func deleteOp(r *pb.DeleteRangeRequest) (data.Op, error) {
	if len(r.GetKey()) == 0 {
		return data.Op{}, rpctypes.ErrGRPCEmptyKey
	}
	return data.Op{Kind: data.OpDelete, Keys: data.Keys{Key: r.Key, End: r.RangeEnd}, Previous: r.PrevKv}, nil
}

func compareOf(c *pb.Compare) data.Compare {
	out := data.Compare{
		Keys:    data.Keys{Key: c.Key, End: c.RangeEnd},
		Less:    c.Result != pb.Compare_EQUAL && c.Result != pb.Compare_GREATER,
		Equal:   c.Result != pb.Compare_LESS && c.Result != pb.Compare_GREATER && c.Result != pb.Compare_NOT_EQUAL,
		Greater: c.Result != pb.Compare_EQUAL && c.Result != pb.Compare_LESS,
		With: data.KeyValue{
			Value: c.GetValue(), Create: c.GetCreateRevision(), Mod: c.GetModRevision(), Version: c.GetVersion(),
			Lease: c.GetLease(),
		},
	}
	switch c.Target {
	case pb.Compare_VERSION:
		out.Field = data.FieldVersion
	case pb.Compare_CREATE:
		out.Field = data.FieldCreate
	case pb.Compare_MOD:
		out.Field = data.FieldMod
	case pb.Compare_VALUE:
		out.Field = data.FieldValue
	case pb.Compare_LEASE:
		out.Field = data.FieldLease
	default: // etcd finds both sides equal
		out.Field, out.Less, out.Greater = data.FieldVersion, out.Equal, out.Equal
	}
	return out
}

// converter converts a transaction.
type converter struct {
	allOps      int // bounds ops
	ops, ranges int
	fresh       bool // a range is not serializable
}

// txn converts a transaction. most bounds the items of each list, and depth the levels of nested transactions.
func (v *converter) txn(r *pb.TxnRequest, most, depth int) (t data.Txn, err error) {
	longest := max(len(r.GetCompare()), len(r.GetSuccess()), len(r.GetFailure()))
	v.ops += len(r.GetCompare()) + len(r.GetSuccess()) + len(r.GetFailure())
	if longest > most || v.ops > v.allOps || depth < 0 {
		return t, rpctypes.ErrGRPCTooManyOps
	}
	for _, c := range r.GetCompare() {
		if len(c.GetKey()) == 0 {
			return t, rpctypes.ErrGRPCEmptyKey
		}
		t.If = append(t.If, compareOf(c))
	}
	t.Then, err = v.list(r.GetSuccess(), most-longest, depth)
	if err == nil {
		t.Else, err = v.list(r.GetFailure(), most-longest, depth)
	}
	return t, err
}

func (v *converter) list(requests []*pb.RequestOp, most, depth int) (ops []data.Op, err error) {
	ops = make([]data.Op, len(requests))
	for i := 0; i < len(ops) && err == nil; i++ {
		switch r := requests[i].GetRequest().(type) {
		case *pb.RequestOp_RequestRange:
			ops[i], err = rangeOp(r.RequestRange)
			v.ranges++
			v.fresh = v.fresh || !r.RequestRange.GetSerializable()
		case *pb.RequestOp_RequestPut:
			ops[i], err = putOp(r.RequestPut)
		case *pb.RequestOp_RequestDeleteRange:
			ops[i], err = deleteOp(r.RequestDeleteRange)
		case *pb.RequestOp_RequestTxn:
			ops[i] = data.Op{Kind: data.OpTxn, Txn: &data.Txn{}}
			*ops[i].Txn, err = v.txn(r.RequestTxn, most, depth-1)
		default:
			err = rpctypes.ErrGRPCKeyNotFound
		}
	}
	return ops, err
}
