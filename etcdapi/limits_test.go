// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"evensong/daemon"
	"evensong/internal/proto/data"
	"evensong/internal/testing/testlong"
)

func withHighestLimits(c *daemon.Config) {
	c.EtcdMaxRequestBytes = data.MaxLargeValue
	c.EtcdMaxTxnOps = data.MaxTxnOps
}

// putOps returns puts of different keys.
func putOps(n int) (ops []*pb.RequestOp) {
	for i := range n {
		put := &pb.PutRequest{Key: fmt.Appendf(nil, "k%05d", i)}
		ops = append(ops, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
	}
	return ops
}

// This test is not parallel, because encoding its values would starve the daemons of other tests.
func TestLargestValue(t *testing.T) {
	testlong.Test(t, "large data")
	r := newRig(t, withHighestLimits)
	key := []byte("k")
	value := bytes.Repeat([]byte{0xff}, data.MaxLargeValue-8) // the rest is for the key, and two lengths
	text := base64.StdEncoding.EncodeToString(value)
	r.put("k", "")
	inGRPC := r.watch(r.ctx, &pb.WatchCreateRequest{Key: key, PrevKv: true})
	create := strings.NewReader(`{"create_request":{"key":"aw=="}}`)
	inJSON := bufio.NewReader(r.request("POST", "/v3/watch", create).Body)
	must(inJSON.ReadString('\n'))

	first := must(r.Put(r.ctx, &pb.PutRequest{Key: key, Value: value})).Header.Revision
	wantError(t, failure(r.Put(r.ctx, &pb.PutRequest{Key: []byte("kk"), Value: value})),
		rpctypes.ErrGRPCRequestTooLarge)
	body := strings.NewReader(`{"key":"aw==","value":"` + text + `"}`)
	wantAnswer(t, r.request(http.MethodPost, "/v3/kv/put", body), 200, "revision")

	var events [][]byte
	for len(events) < 4 {
		for _, e := range must(inGRPC.Recv()).Events {
			events = append(events, e.Kv.Value, e.PrevKv.Value)
		}
	}
	for where, got := range map[string][]byte{
		"an event":       events[0],
		"a previous key": events[3],
		"the history":    must(r.Range(r.ctx, &pb.RangeRequest{Key: key, Revision: first})).Kvs[0].Value,
		"a list":         must(r.Range(r.ctx, everything())).Kvs[0].Value,
	} {
		if !bytes.Equal(got, value) {
			t.Errorf("%s has %d bytes", where, len(got))
		}
	}
	if line := must(inJSON.ReadString('\n')); !strings.Contains(line, text) {
		t.Errorf("the watcher in JSON gets %.300s", line)
	}
	if rows := r.savedRows(); len(rows) != 1 {
		t.Errorf("the snapshot has %d rows", len(rows))
	}
}

func TestLargestTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newVirtualRig(t, withHighestLimits)
		ops := putOps(data.MaxTxnOps + 1)
		wantError(t, failure(r.Txn(r.ctx, &pb.TxnRequest{Success: ops})), rpctypes.ErrGRPCTooManyOps)
		txn := &pb.TxnRequest{Success: ops[1:], Failure: ops[1:]}
		for _, op := range txn.Success {
			txn.Compare = append(txn.Compare, &pb.Compare{Key: op.GetRequestPut().Key})
		}
		out := must(r.Txn(r.ctx, txn))
		if !out.Succeeded || r.count() != data.MaxTxnOps {
			t.Errorf("succeeded: %t, with %d keys", out.Succeeded, r.count())
		}
		txn.Failure = append(ops[2:], ops[2])
		wantError(t, failure(r.Txn(r.ctx, txn)), rpctypes.ErrGRPCDuplicateKey)

		deep := &pb.TxnRequest{Success: ops[:1]}
		for range mostNesting + 1 {
			deep = &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestTxn{RequestTxn: deep}}}}
		}
		wantError(t, failure(r.Txn(r.ctx, deep)), rpctypes.ErrGRPCTooManyOps)
	})
}

// The limits of one port do not bind the updates of another one, and a reload changes them.
func TestLimitsCountAtTheirPort(t *testing.T) {
	const port = "EtcdListen = 127.0.0.1:0"
	const high = port + "; EtcdMaxRequestBytes = 3MiB; EtcdMaxTxnOps = 200"
	s := newSite(t, nil, port+"; EtcdMaxRequestBytes = 1KiB; EtcdMaxTxnOps = 1", high)
	low, other := pb.NewKVClient(s.dial(0, nil)), pb.NewKVClient(s.dial(1, nil))
	txn := &pb.TxnRequest{Success: putOps(200)}
	txn.Success[0].GetRequestPut().Value = make([]byte, 2<<20)
	s.want(nil, func() error { return failure(other.Txn(s.ctx, txn)) })
	count := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), CountOnly: true}
	if n := must(low.Range(s.ctx, count)).Count; n != 200 {
		t.Errorf("the daemon with low limits has %d keys", n)
	}
	wantError(t, failure(low.Txn(s.ctx, &pb.TxnRequest{Success: putOps(2)})), rpctypes.ErrGRPCTooManyOps)
	put := &pb.PutRequest{Key: []byte("k"), Value: make([]byte, 1<<10)}
	wantError(t, failure(low.Put(s.ctx, put)), rpctypes.ErrGRPCRequestTooLarge)
	s.configure(0, high)
	s.reload(0)
	must(low.Txn(s.ctx, txn))
}
