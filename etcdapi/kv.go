// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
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

// kvService describes the service KV. Its methods encode their answers themselves, so it has no generated handlers.
func (s *server) kvService() *grpc.ServiceDesc {
	rangeStream := kvMethod("RangeStream", s.serveRangeStream)
	rangeStream.ServerStreams = true
	return &grpc.ServiceDesc{ServiceName: pb.KV_ServiceDesc.ServiceName, Streams: []grpc.StreamDesc{
		kvMethod("Range", s.serveRange), rangeStream, kvMethod("Put", s.servePut),
		kvMethod("DeleteRange", s.serveDelete), kvMethod("Txn", s.serveTxn), kvMethod("Compact", s.serveCompact),
	}}
}

// kvMethod describes a method that takes one request of type T.
func kvMethod[T any](name string, serve func(*request, *T) error) grpc.StreamDesc {
	return grpc.StreamDesc{StreamName: name, Handler: func(_ any, stream grpc.ServerStream) error {
		in := new(T)
		err := stream.RecvMsg(in)
		if err != nil {
			return err
		}
		return serve(stream.(*request), in)
	}}
}

// transact carries out the transaction of a request. A read that is not fresh needs no majority.
func (s *server) transact(ctx context.Context, r proto.Message, t data.Txn, fresh bool) (*dataserver.Call, error) {
	c := &dataserver.Call{Do: dataserver.CallRead, Stale: !fresh, Update: data.StoreUpdate{Do: data.StoreTxn, Txn: t}}
	if t.Writes() {
		if proto.Size(r) > s.Limits().WriteBytes {
			return nil, rpctypes.ErrGRPCRequestTooLarge
		}
		c.Do = dataserver.CallUpdate
	}
	return c, s.do(ctx, c)
}

// single carries out a request with one operation.
func (s *server) single(ctx context.Context, r proto.Message, op data.Op, fresh bool) (*dataserver.Call, error) {
	return s.transact(ctx, r, data.Txn{Then: []data.Op{op}}, fresh)
}

// serveSingle carries out a request with one operation, and sends the answer.
func (s *server) serveSingle(r *request, in proto.Message, op data.Op, fresh bool) error {
	c, err := s.single(r.ctx, in, op, fresh)
	if err != nil {
		return err
	}
	return r.sendResult(&op, &c.Result.Results[0], s.header(c))
}

// sendResult sends the answer to an operation. The request has reserved the memory for the answer.
func (r *request) sendResult(op *data.Op, result *data.Result, h *pb.ResponseHeader) error {
	e := newEncoder(encodedBytes(result, result.Size()))
	e.answer(op, result, h)
	return r.send(&outgoing{own: e.take(), isPooled: true})
}

// singleRangeOp converts a range outside a transaction. A negative revision counts as compacted only inside one.
func singleRangeOp(in *pb.RangeRequest) (data.Op, error) {
	op, err := rangeOp(in)
	op.Query.Revision = max(op.Query.Revision, 0)
	return op, err
}

// serveRange reads keys.
func (s *server) serveRange(r *request, in *pb.RangeRequest) error {
	op, err := singleRangeOp(in)
	if err != nil {
		return err
	}
	return s.serveSingle(r, in, op, !in.Serializable)
}

// serveRangeStream is serveRange with an answer in parts.
func (s *server) serveRangeStream(r *request, in *pb.RangeRequest) error {
	op, err := singleRangeOp(in)
	switch q := op.Query; {
	case err != nil:
		return err
	case q.Descending || q.SortBy != data.FieldKey && in.SortOrder != pb.RangeRequest_NONE:
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	case q.MinMod != 0 || q.MaxMod != 0 || q.MinCreate != 0 || q.MaxCreate != 0:
		return status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}
	c, err := s.single(r.ctx, in, op, !in.Serializable)
	if err != nil {
		return err
	}
	parts := rangeParts(&c.Result.Results[0], s.header(c))
	c.Result = nil // a slow client must not keep old data alive
	for i := 0; i < len(parts) && err == nil; i++ {
		err = r.send(&outgoing{own: parts[i], isPooled: true, continues: i+1 < len(parts)})
		parts[i] = nil
	}
	return err
}

// servePut sets a key.
func (s *server) servePut(r *request, in *pb.PutRequest) error {
	op, err := putOp(in)
	if err != nil {
		return err
	}
	return s.serveSingle(r, in, op, true)
}

// serveDelete deletes keys.
func (s *server) serveDelete(r *request, in *pb.DeleteRangeRequest) error {
	op, err := deleteOp(in)
	if err != nil {
		return err
	}
	return s.serveSingle(r, in, op, true)
}

// serveTxn carries out a transaction.
func (s *server) serveTxn(r *request, in *pb.TxnRequest) error {
	v := converter{allOps: r.limits.AllOps()}
	t, err := v.txn(in, r.limits.Ops, mostNesting)
	if err != nil {
		return err
	}
	if writesTwice(&t) {
		return rpctypes.ErrGRPCDuplicateKey
	}
	// Without a range, no part of the request asks for old data.
	c, err := s.transact(r.ctx, in, t, v.fresh || v.ranges == 0)
	if err != nil {
		return err
	}
	return r.sendResult(&data.Op{Kind: data.OpTxn, Txn: &t}, c.Result, s.header(c))
}

// serveCompact gives up the history before a revision.
func (s *server) serveCompact(r *request, in *pb.CompactionRequest) error {
	c, err := s.update(r.ctx, data.StoreUpdate{Do: data.StoreCompact, Revision: in.Revision})
	if err == nil && in.Physical {
		err = s.awaitTrim(r.ctx)
	}
	if err != nil {
		return err
	}
	return r.SendMsg(&pb.CompactionResponse{Header: s.header(c)})
}

// update carries out an update.
func (s *server) update(ctx context.Context, u data.StoreUpdate) (*dataserver.Call, error) {
	c := &dataserver.Call{Do: dataserver.CallUpdate, Update: u}
	return c, s.do(ctx, c)
}
