// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	electionpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lockpb "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testwait"
)

func TestLockWaiters(t *testing.T) {
	// The long form has more waiters than the short calls that a connection may have under way.
	waiters := testlong.Size[int64](t, 100, mostTurns+50)
	synctest.Test(t, func(t *testing.T) { lockWaiters(t, waiters) })
}

func lockWaiters(t *testing.T, waiters int64) {
	r := newVirtualRig(t)
	locks, name := lockpb.NewLockClient(r.conn), []byte("l")
	lock := func(ctx context.Context, lease int64) (*lockpb.LockResponse, error) {
		return locks.Lock(ctx, &lockpb.LockRequest{Name: name, Lease: lease})
	}
	count := everything()
	count.CountOnly = true
	count.Serializable = true // it does not queue behind the reads of the waiters
	awaitKeys := func(n int64) {
		testwait.Until(t, func() bool { return must(r.Range(r.ctx, count)).Count == n }, n, "keys")
	}
	lease := r.lease()
	first := must(lock(r.ctx, lease))
	if again := must(lock(r.ctx, lease)); string(again.Key) != fmt.Sprintf("l/%x", lease) {
		t.Errorf("the key is %q", again.Key)
	}
	wantError(t, failure(lock(r.ctx, lease+1)), rpctypes.ErrGRPCLeaseNotFound)

	// A waiter leaves the line with its client, or with its lease.
	failed, other := make(chan error, 2), r.lease()
	ctx, cancel := context.WithCancel(r.ctx)
	go func() { failed <- failure(lock(ctx, 0)) }()
	awaitKeys(2)
	go func() { failed <- failure(lock(r.ctx, other)) }()
	awaitKeys(3)
	cancel()
	<-failed //nolint:errcheck // only the end counts
	awaitKeys(2)
	must(r.LeaseRevoke(r.ctx, &pb.LeaseRevokeRequest{ID: other}))
	wantError(t, <-failed, errExpired)

	var all sync.WaitGroup
	var holders, last atomic.Int64
	for range waiters {
		all.Go(func() {
			key := must(lock(r.ctx, 0)).Key
			alone := holders.Add(1) == 1
			created := must(r.Range(r.ctx, &pb.RangeRequest{Key: key, Serializable: true})).Kvs[0].CreateRevision
			if before := last.Swap(created); !alone || before > created {
				t.Errorf("the key of revision %d has the lock after that of %d; alone: %v", created, before, alone)
			}
			holders.Add(-1)
			must(locks.Unlock(r.ctx, &lockpb.UnlockRequest{Key: key}))
		})
	}
	awaitKeys(1 + waiters)
	if last.Load() != 0 {
		t.Error("a waiter has the lock too early")
	}
	must(locks.Unlock(r.ctx, &lockpb.UnlockRequest{Key: first.Key}))
	all.Wait()
}

// A slow daemon refuses reads that have waited for 5 s behind others. That must not cost a waiter its place.
func TestLockWaitersAtSlowDaemon(t *testing.T) {
	testlong.Test(t, "many calls")
	synctest.Test(t, lockWaitersAtSlowDaemon)
}

func lockWaitersAtSlowDaemon(t *testing.T) {
	r := newVirtualRig(t)
	locks := lockpb.NewLockClient(r.conn)
	r.fill("l/older", 1000, 1)
	s := r.server()
	var all sync.WaitGroup
	var failures atomic.Int32
	for range 500 {
		all.Go(func() {
			held, err := locks.Lock(r.ctx, &lockpb.LockRequest{Name: []byte("l"), Lease: r.lease()})
			if err == nil {
				_, err = locks.Unlock(r.ctx, &lockpb.UnlockRequest{Key: held.Key})
			}
			if err != nil && failures.Add(1) == 1 {
				t.Error(err)
			}
		})
	}
	var delays sync.WaitGroup
	for range 2 { // while one delay holds the daemon's loop, the other one waits for the next turn
		delays.Go(func() {
			for range 40 {
				must(0, s.Host.Do(r.ctx, func(time.Duration) { time.Sleep(200 * time.Millisecond) }))
			}
		})
	}
	delays.Wait()
	if s.counts.repeatedReads.Load() == 0 {
		t.Error("the daemon has refused no read of a waiter")
	}
	r.deletePrefix("l/older")
	all.Wait()
}

// A client repeats a call that has timed out. The failed call must not release the lock that another call has returned.
func TestFailedLockKeepsHolder(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	locks, request := lockpb.NewLockClient(r.conn), &lockpb.LockRequest{Name: []byte("l"), Lease: r.lease()}
	granted := must(locks.Lock(r.ctx, request)).Header.Revision
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for i := range 100 {
				ctx, cancel := context.WithTimeout(r.ctx, time.Duration(i)*20*time.Microsecond)
				_, _ = locks.Lock(ctx, request)
				cancel()
			}
		})
	}
	all.Wait()
	if revision := must(locks.Lock(r.ctx, request)).Header.Revision; revision != granted {
		t.Errorf("the key of the holder has changed: the revision is %d, want %d", revision, granted)
	}
}

func TestElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testElection)
}

func testElection(t *testing.T) {
	r := newVirtualRig(t)
	e, which := electionpb.NewElectionClient(r.conn), &electionpb.LeaderRequest{Name: []byte("e")}
	campaign := func(lease int64, value string) *electionpb.LeaderKey {
		q := &electionpb.CampaignRequest{Name: which.Name, Lease: lease, Value: []byte(value)}
		return must(e.Campaign(r.ctx, q)).Leader
	}
	proclaim := func(key *electionpb.LeaderKey, value string) error {
		return failure(e.Proclaim(r.ctx, &electionpb.ProclaimRequest{Leader: key, Value: []byte(value)}))
	}
	wantError(t, failure(e.Leader(r.ctx, which)), errNoLeader)
	observer := must(e.Observe(r.ctx, which))
	observe := func(values ...string) {
		t.Helper()
		for _, want := range values {
			if got := must(observer.Recv()).Kv; string(got.Value) != want {
				t.Fatalf("the observer sees %v, want %q", got, want)
			}
		}
	}
	a := campaign(r.lease(), "a1")
	observe("a1")
	next := make(chan *electionpb.LeaderKey)
	go func() { next <- campaign(r.lease(), "b1") }()
	testwait.Until(t, func() bool { return r.count() == 2 }, "the second candidate")
	wantError(t, proclaim(a, "a2"), nil)
	campaign(a.Lease, "a3")
	must(e.Resign(r.ctx, &electionpb.ResignRequest{Leader: a}))
	b := <-next
	observe("a2", "a3", "b1")
	if got := must(e.Leader(r.ctx, which)).Kv; string(got.Key) != string(b.Key) || got.CreateRevision != b.Rev {
		t.Errorf("the leader is %v, want %v", got, b)
	}
	wantError(t, proclaim(a, "a4"), errNotLeader)
	wantError(t, proclaim(nil, ""), errNoKey)
	wantError(t, failure(e.Resign(r.ctx, &electionpb.ResignRequest{})), errNoKey)
}
