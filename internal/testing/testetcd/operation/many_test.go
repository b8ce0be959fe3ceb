// SPDX-License-Identifier: Apache-2.0

package operation

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testetcd/outside"
)

// parallel calls f with each number below n. An error ends the test.
func parallel(t testing.TB, n, callers int, f func(i int) error) {
	t.Helper()
	var running sync.WaitGroup
	var next atomic.Int64
	for range callers {
		running.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && !t.Failed(); i = int(next.Add(1)) - 1 {
				if err := f(i); err != nil {
					t.Errorf("call %d: %v", i, err)
				}
			}
		})
	}
	if running.Wait(); t.Failed() {
		t.FailNow()
	}
}

// TestManyWatchersAndLeases gives each of 10,000 keys a lease and a watcher, all at one daemon. The leases outlive
// their time to live while clients renew them. Then all end.
func TestManyWatchersAndLeases(t *testing.T) {
	outside.Long(t)
	const n, ttl, connections = 10_000, 15, 100
	c := cluster.Start(t, cluster.Options{})
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	renewing, stopRenewing := context.WithCancel(ctx)
	defer stopRenewing()
	var clients [connections]*clientv3.Client
	for i := range clients {
		clients[i] = outside.Client(t, c.Daemons[1].URL)
	}
	began := time.Now()
	step := func(what string, f func(etcd *clientv3.Client, key string, i int) error) {
		t.Helper()
		parallel(t, n, connections, func(i int) error { return f(clients[i%connections], fmt.Sprint("key/", i), i) })
		took := time.Since(began).Round(time.Millisecond)
		t.Logf("%s: %v; the daemon had at most %d MiB", what, took, peakMiB(t, c.Daemons[1]))
		began = time.Now()
	}
	watchers := make([]clientv3.WatchChan, n)
	expect := func(i int, key string, kind fmt.Stringer) error {
		r := <-watchers[i]
		if len(r.Events) != 1 || string(r.Events[0].Kv.Key) != key || r.Events[0].Type != kind {
			return fmt.Errorf("the watcher has %v (%w), want one %v", r.Events, r.Err(), kind)
		}
		return nil
	}
	step("watch", func(etcd *clientv3.Client, key string, i int) error {
		watchers[i] = etcd.Watch(ctx, key) // it returns when the daemon has created the watcher
		return nil
	})
	step("grant, put and event", func(etcd *clientv3.Client, key string, i int) error {
		lease, err := etcd.Grant(ctx, ttl)
		if err == nil {
			_, err = etcd.KeepAlive(renewing, lease.ID)
		}
		if err == nil {
			_, err = etcd.Put(ctx, key, "", clientv3.WithLease(lease.ID))
		}
		if err != nil {
			return err
		}
		return expect(i, key, clientv3.EventTypePut)
	})
	count := func(want int) {
		t.Helper()
		other := outside.Client(t, c.Daemons[0].URL)
		keys, err := other.Get(ctx, "key/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		outside.Check(t, err)
		leases, err := other.Leases(ctx)
		outside.Check(t, err)
		if int(keys.Count) != want || len(leases.Leases) != want {
			t.Fatalf("%d keys and %d leases, want %d", keys.Count, len(leases.Leases), want)
		}
	}
	time.Sleep(2 * ttl * time.Second)
	count(n)
	stopRenewing()
	began = time.Now()
	step("end of the leases", func(_ *clientv3.Client, key string, i int) error {
		return expect(i, key, clientv3.EventTypeDelete)
	})
	count(0)
}
