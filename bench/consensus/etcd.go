// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// etcd is a gRPC client of one server, which may be a port of Evensong. Its connections take turns, because one alone
// limits the rate.
type etcd struct {
	conns    [4]*grpc.ClientConn
	requests atomic.Uint32
	revision atomic.Int64 // the revision of a completed update
}

func dial(address string) (*grpc.ClientConn, error) {
	return grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
}

// isEntry reports whether kv is a key with the usual value.
func isEntry(kv *mvccpb.KeyValue, key string) bool {
	return string(kv.Key) == key && string(kv.Value) == value
}

func openEtcd(address string) (store, error) {
	e := &etcd{}
	for i := range e.conns {
		var err error
		e.conns[i], err = dial(address)
		if err != nil {
			return nil, err
		}
	}
	return e, nil
}

func (e *etcd) kv() pb.KVClient {
	return pb.NewKVClient(e.conns[e.requests.Add(1)%uint32(len(e.conns))])
}

func (e *etcd) put(ctx context.Context, keys []string, value string) error {
	if len(keys) == 1 {
		before := e.revision.Load()
		answer, err := e.kv().Put(ctx, &pb.PutRequest{Key: []byte(keys[0]), Value: []byte(value)})
		if err != nil {
			return err
		}
		if answer.Header.Revision <= before {
			return fmt.Errorf("a put after revision %d has revision %d", before, answer.Header.Revision)
		}
		e.revision.Store(answer.Header.Revision)
		return nil
	}
	txn := &pb.TxnRequest{}
	for _, k := range keys {
		put := &pb.PutRequest{Key: []byte(k), Value: []byte(value)}
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
	}
	_, err := e.kv().Txn(ctx, txn)
	return err
}

func (e *etcd) get(ctx context.Context, key string) (int, error) {
	answer, err := e.kv().Range(ctx, &pb.RangeRequest{Key: []byte(key)})
	if len(answer.GetKvs()) == 0 {
		return 0, err
	}
	if len(answer.Kvs) != 1 || !isEntry(answer.Kvs[0], key) {
		return 0, fmt.Errorf("read of %s: %v", key, answer)
	}
	return len(answer.Kvs[0].Value), nil
}

func (e *etcd) leads(ctx context.Context) bool {
	s, err := pb.NewMaintenanceClient(e.conns[0]).Status(ctx, &pb.StatusRequest{})
	return err == nil && s.Leader == s.Header.MemberId
}
