// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"maps"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
	"evensong/replicated"
)

// bothDoors starts a daemon, and returns a connection to its port and a native copy of its keys.
func bothDoors(t *testing.T) (*site, *grpc.ClientConn, func() (*replicated.Space, *replicated.Map[string])) {
	s := newSite(t, nil, "DataVoters = { d0 }; EtcdListen = 127.0.0.1:0")
	c := s.dial(0, nil)
	s.want(nil, getting(s.ctx, c))
	return s, c, func() (*replicated.Space, *replicated.Map[string]) {
		address := s.daemons[0].ListenAddrs()[0].String()
		space, err := replicated.Open(s.ctx, address, update.StoreSpace, replicated.WithCodec(replicated.Raw{}))
		s.check(err)
		t.Cleanup(func() { _ = space.Close() })
		m, err := replicated.OpenMap[string](s.ctx, space, update.StoreMap)
		s.check(err)
		return space, m
	}
}

func TestNativeWritesReachWatchers(t *testing.T) {
	s, c, open := bothDoors(t)
	space, m := open()
	w := watchOn(s.ctx, c, &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}})
	expect := func(err error, want string) {
		t.Helper()
		s.check(err)
		var got []string
		for len(got) <= strings.Count(want, ",") {
			answer, err := w.Recv()
			s.check(err)
			for _, e := range answer.Events {
				got = append(got, fmt.Sprintf("%v %s=%s %d", e.Type, e.Kv.Key, e.Kv.Value, e.Kv.ModRevision))
			}
		}
		if strings.Join(got, ", ") != want {
			t.Fatalf("got %q, want %s", got, want)
		}
	}
	expect(m.Put(s.ctx, "a/1", "hello"), "PUT a/1=hello 2")
	expect(space.Transact(s.ctx, func(tx *replicated.Tx) error {
		m.In(tx).Put("a/2", "")
		m.In(tx).Put("b", "x")
		return nil
	}), "PUT a/2= 3, PUT b=x 3")
	expect(failure(m.DeletePrefix(s.ctx, "a/")), "DELETE a/1= 4, DELETE a/2= 4")
	expect(m.PutTTL(s.ctx, "c", "x", time.Millisecond), "PUT c=x 5, DELETE c= 6")
	expect(errors.Join(m.PutEphemeral(s.ctx, "d", "x"), space.Close()), "PUT d=x 7, DELETE d= 8")
}

// A copy has what no native write could make. The large values together exceed the budget of a session's queue.
func TestCopiesHaveAllKeys(t *testing.T) {
	s, c, open := bothDoors(t)
	_, early := open()
	kv := pb.NewKVClient(c)
	want := map[string]string{"empty": "", "\x00\xff": "\xff", strings.Repeat("k", data.MaxStoreKey): "long"}
	for i := range 7 {
		want[fmt.Sprint("large", i)] = strings.Repeat("v", data.MaxStoreValue-100)
	}
	for key, value := range want {
		s.check(failure(kv.Put(s.ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(value)})))
	}
	_, late := open()
	same := func() {
		t.Helper()
		for _, m := range []*replicated.Map[string]{early, late} {
			if got, err := m.All(s.ctx); err != nil || !maps.Equal(got, want) {
				t.Fatalf("%v, %d keys, want %d", err, len(got), len(want))
			}
		}
	}
	same()

	// Only a delete without an end lets a transaction change a key twice.
	next, stop := iter.Pull2(late.WatchSynced(s.ctx))
	defer stop()
	for e, _, ok := next(); ok && !e.Synced; e, _, ok = next() {
	}
	put := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
		RequestPut: &pb.PutRequest{Key: []byte("z"), Value: []byte("v")},
	}}
	remove := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{
		RequestDeleteRange: &pb.DeleteRangeRequest{Key: []byte("z"), RangeEnd: []byte{0}},
	}}
	for _, ops := range [][]*pb.RequestOp{{put}, {remove, put}, {put, remove}, {put, remove}} {
		s.check(failure(kv.Txn(s.ctx, &pb.TxnRequest{Success: ops})))
		for _, op := range ops {
			if e, err, _ := next(); err != nil || e.Key != "z" || e.Deleted != (op == remove) {
				t.Fatalf("%+v, %v after %v", e, err, op)
			}
		}
		want["z"] = "v"
		if ops[len(ops)-1] == remove {
			delete(want, "z")
		}
		same()
	}

	s.check(failure(kv.DeleteRange(s.ctx, &pb.DeleteRangeRequest{Key: []byte{0}, RangeEnd: []byte{0}})))
	clear(want)
	same()
	s.check(early.Put(s.ctx, "k", "again"))
	out, err := kv.Range(s.ctx, &pb.RangeRequest{Key: []byte("k")})
	if err != nil || !bytes.Equal(out.Kvs[0].Value, []byte("again")) {
		t.Error(out, err)
	}
}

// A key of a session would never end in an etcd. A time to live becomes a lease.
func TestNativeKeysInSnapshot(t *testing.T) {
	s, c, open := bothDoors(t)
	_, m := open()
	s.check(m.PutTTL(s.ctx, "expires", "x", time.Hour))
	s.check(m.PutEphemeral(s.ctx, "session", "x"))
	r := &rig{t: t, ctx: s.ctx, conn: c}
	got := strings.Join(r.savedRows(), ", ")
	if got != "2.0 expires 1 true, 3.0t  0 false" {
		t.Errorf("the snapshot has the rows %q", got)
	}
}
