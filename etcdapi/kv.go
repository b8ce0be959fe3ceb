// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"evensong/internal/proto/data"
	"evensong/internal/proto/dataserver"
)

// chunkBytes is the usual size of a part of a long answer.
const chunkBytes = 1 << 20

type kvServer struct {
	pb.UnimplementedKVServer
	*server
}

// transact carries out the transaction of a request. A read that is not fresh needs no majority.
func (s *server) transact(ctx context.Context, r proto.Message, t data.Txn, fresh bool) (*dataserver.Call, error) {
	c := &dataserver.Call{Do: dataserver.CallRead, Stale: !fresh, Update: data.StoreUpdate{Do: data.StoreTxn, Txn: t}}
	if t.Writes() {
		if proto.Size(r) > data.MaxStoreValue {
			return nil, rpctypes.ErrGRPCRequestTooLarge
		}
		c.Do = dataserver.CallUpdate
	}
	return c, s.do(ctx, c)
}

// single carries out a request with one operation.
func (s *server) single(ctx context.Context, r proto.Message, op data.Op, fresh bool) (
	*data.Result, *pb.ResponseHeader, error,
) {
	c, err := s.transact(ctx, r, data.Txn{Then: []data.Op{op}}, fresh)
	if err != nil {
		return nil, nil, err
	}
	return &c.Result.Results[0], s.header(c), nil
}

// read carries out a range.
func (s *server) read(ctx context.Context, r *pb.RangeRequest) (*data.Result, *pb.ResponseHeader, error) {
	op, err := rangeOp(r)
	if err != nil {
		return nil, nil, err
	}
	op.Query.Revision = max(r.Revision, 0) // only in a transaction, a negative revision can be compacted
	return s.single(ctx, r, op, !r.Serializable)
}

// Range reads keys.
func (s *kvServer) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	out, header, err := s.read(ctx, r)
	if err != nil {
		return nil, err
	}
	return rangeResponse(out, header), nil
}

// RangeStream is Range with an answer in parts. The last one has the header and the count.
func (s *kvServer) RangeStream(r *pb.RangeRequest, stream grpc.ServerStreamingServer[pb.RangeStreamResponse]) error {
	op, err := rangeOp(r)
	switch q := op.Query; {
	case err != nil:
		return err
	case q.Descending || q.SortBy != data.FieldKey && r.SortOrder != pb.RangeRequest_NONE:
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	case q.MinMod != 0 || q.MaxMod != 0 || q.MinCreate != 0 || q.MaxCreate != 0:
		return status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}
	out, header, err := s.read(stream.Context(), r)
	for err == nil {
		n := chunkOf(out.KVs, sizeOf)
		if n == len(out.KVs) {
			return stream.Send(&pb.RangeStreamResponse{RangeResponse: rangeResponse(out, header)})
		}
		err = stream.Send(&pb.RangeStreamResponse{RangeResponse: &pb.RangeResponse{Kvs: keyValues(out.KVs[:n])}})
		out.KVs = out.KVs[n:]
	}
	return err
}

// chunkOf returns how many items of a list fit into chunkBytes. The first one always does.
func chunkOf[T any](list []T, size func(*T) int) (n int) {
	for bytes := 0; n < len(list); n++ {
		bytes += size(&list[n])
		if bytes > chunkBytes && n > 0 {
			break
		}
	}
	return n
}

// sizeOf bounds the size of a key in an answer. kv may be nil.
func sizeOf(kv *data.KeyValue) int {
	if kv == nil {
		return 0
	}
	return 64 + len(kv.Key) + len(kv.Value)
}

// Put sets a key.
func (s *kvServer) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	op, err := putOp(r)
	if err != nil {
		return nil, err
	}
	out, header, err := s.single(ctx, r, op, true)
	if err != nil {
		return nil, err
	}
	return putResponse(out, header), nil
}

// DeleteRange deletes keys.
func (s *kvServer) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	op, err := deleteOp(r)
	if err != nil {
		return nil, err
	}
	out, header, err := s.single(ctx, r, op, true)
	if err != nil {
		return nil, err
	}
	return deleteResponse(out, header), nil
}

// Txn carries out a transaction.
func (s *kvServer) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	var v converter
	t, err := v.txn(r, maxOps)
	if err != nil {
		return nil, err
	}
	if _, ok := writesOf(&t); !ok {
		return nil, rpctypes.ErrGRPCDuplicateKey
	}
	// Without a range, no part of the request asks for old data.
	c, err := s.transact(ctx, r, t, v.fresh || v.ranges == 0)
	if err != nil {
		return nil, err
	}
	return txnResponse(&t, c.Result, s.header(c)), nil
}

// Compact gives up the history before a revision.
func (s *kvServer) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	c, err := s.update(ctx, data.StoreUpdate{Do: data.StoreCompact, Revision: r.Revision})
	if err != nil {
		return nil, err
	}
	return &pb.CompactionResponse{Header: s.header(c)}, nil
}

// update carries out an update.
func (s *server) update(ctx context.Context, u data.StoreUpdate) (*dataserver.Call, error) {
	c := &dataserver.Call{Do: dataserver.CallUpdate, Update: u}
	return c, s.do(ctx, c)
}

func setKeyValue(out *mvccpb.KeyValue, kv *data.KeyValue) *mvccpb.KeyValue {
	out.Key, out.Value, out.Lease = kv.Key, kv.Value, kv.Lease
	out.CreateRevision, out.ModRevision, out.Version = kv.Create, kv.Mod, kv.Version
	return out
}

func keyValues(list []data.KeyValue) []*mvccpb.KeyValue {
	out, memory := make([]*mvccpb.KeyValue, len(list)), make([]mvccpb.KeyValue, len(list))
	for i := range list {
		out[i] = setKeyValue(&memory[i], &list[i])
	}
	return out
}

func rangeResponse(r *data.Result, h *pb.ResponseHeader) *pb.RangeResponse {
	return &pb.RangeResponse{Header: h, Kvs: keyValues(r.KVs), More: r.More, Count: r.Count}
}

func putResponse(r *data.Result, h *pb.ResponseHeader) *pb.PutResponse {
	out := &pb.PutResponse{Header: h}
	if len(r.KVs) > 0 {
		out.PrevKv = keyValues(r.KVs)[0]
	}
	return out
}

func deleteResponse(r *data.Result, h *pb.ResponseHeader) *pb.DeleteRangeResponse {
	return &pb.DeleteRangeResponse{Header: h, Deleted: r.Count, PrevKvs: keyValues(r.KVs)}
}

func txnResponse(t *data.Txn, r *data.Result, h *pb.ResponseHeader) *pb.TxnResponse {
	out := &pb.TxnResponse{Header: h, Succeeded: r.Succeeded}
	ops := t.Branch(r.Succeeded)
	for i := range ops {
		result, answer := &r.Results[i], &pb.ResponseOp{}
		h := &pb.ResponseHeader{Revision: result.Revision}
		switch ops[i].Kind {
		case data.OpRange:
			answer.Response = &pb.ResponseOp_ResponseRange{ResponseRange: rangeResponse(result, h)}
		case data.OpPut:
			answer.Response = &pb.ResponseOp_ResponsePut{ResponsePut: putResponse(result, h)}
		case data.OpDelete:
			answer.Response = &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: deleteResponse(result, h)}
		case data.OpTxn:
			answer.Response = &pb.ResponseOp_ResponseTxn{ResponseTxn: txnResponse(ops[i].Txn, result, h)}
		}
		out.Responses = append(out.Responses, answer)
	}
	return out
}
