// SPDX-License-Identifier: Apache-2.0

package clients

import (
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"

	"evensong/internal/testing/testetcd/outside"
	"evensong/internal/testing/testwait"
)

// sessions returns a session at each daemon of a new cluster.
func sessions(t *testing.T) (all []*concurrency.Session) {
	for _, url := range start(t).URLs() {
		s, err := concurrency.NewSession(outside.Client(t, url))
		outside.Check(t, err)
		all = append(all, s)
	}
	return all
}

// repeat calls f some times for each session. The sessions run concurrently.
func repeat(t *testing.T, all []*concurrency.Session, times int, f func(i int, s *concurrency.Session) error) {
	var running sync.WaitGroup
	for i, s := range all {
		running.Go(func() {
			for range times {
				if err := f(i, s); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	running.Wait()
}

// TestMutex lets the client's recipe and the service Lock compete for one lock.
func TestMutex(t *testing.T) {
	var holders atomic.Int32
	all := sessions(t)
	ctx := testwait.Context(t)
	hold := func() {
		if holders.Add(1) != 1 {
			t.Error("two sessions hold the lock")
		}
		time.Sleep(5 * time.Millisecond)
		holders.Add(-1)
	}
	repeat(t, all, 30, func(i int, s *concurrency.Session) error {
		if i == 0 {
			service := v3lockpb.NewLockClient(s.Client().ActiveConnection())
			r, err := service.Lock(ctx, &v3lockpb.LockRequest{Name: []byte("door"), Lease: int64(s.Lease())})
			if err != nil {
				return err
			}
			hold()
			_, err = service.Unlock(ctx, &v3lockpb.UnlockRequest{Key: r.Key})
			return err
		}
		m := concurrency.NewMutex(s, "door")
		if err := m.Lock(ctx); err != nil {
			return err
		}
		hold()
		return m.Unlock(ctx)
	})

	short, err := concurrency.NewSession(all[0].Client(), concurrency.WithTTL(5))
	outside.Check(t, err)
	outside.Check(t, concurrency.NewMutex(short, "door").Lock(ctx))
	next := concurrency.NewMutex(all[1], "door")
	if err := next.TryLock(ctx); !errors.Is(err, concurrency.ErrLocked) {
		t.Errorf("TryLock of a held lock: %v", err)
	}
	short.Orphan() // so the lock passes on when the lease ends
	outside.Check(t, next.Lock(ctx))
}

// TestElection passes the lead from the client's recipe to the service Election, and back.
func TestElection(t *testing.T) {
	all := sessions(t)
	ctx := testwait.Context(t)
	leaders := concurrency.NewElection(all[2], "chair").Observe(ctx)
	expect := func(want string) {
		t.Helper()
		if r, open := <-leaders; !open || string(r.Kvs[0].Value) != want {
			t.Fatalf("the leader is %v, want %s", r, want)
		}
	}
	recipe := concurrency.NewElection(all[0], "chair")
	service := v3electionpb.NewElectionClient(all[1].Client().ActiveConnection())
	outside.Check(t, recipe.Campaign(ctx, "recipe"))
	expect("recipe")
	won := make(chan *v3electionpb.LeaderKey, 1)
	go func() {
		r, _ := service.Campaign(ctx, &v3electionpb.CampaignRequest{ // after an error, expect fails
			Name: []byte("chair"), Lease: int64(all[1].Lease()), Value: []byte("service"),
		})
		won <- r.GetLeader()
	}()
	outside.Check(t, recipe.Proclaim(ctx, "still the recipe"))
	expect("still the recipe")
	if len(won) > 0 {
		t.Fatal("the second campaign has ended too early: ", <-won)
	}
	outside.Check(t, recipe.Resign(ctx))
	expect("service")
	_, err := service.Resign(ctx, &v3electionpb.ResignRequest{Leader: <-won})
	outside.Check(t, err)
	outside.Check(t, recipe.Campaign(ctx, "again"))
	expect("again")
}

// TestSTM counts in two keys, with each isolation that detects conflicts.
func TestSTM(t *testing.T) {
	all := sessions(t)
	ctx := testwait.Context(t)
	levels := []concurrency.Isolation{
		concurrency.SerializableSnapshot, concurrency.Serializable, concurrency.RepeatableReads,
	}
	const times = 50
	repeat(t, all, times, func(i int, s *concurrency.Session) error {
		_, err := concurrency.NewSTM(s.Client(), func(tx concurrency.STM) error {
			for _, key := range []string{"n/a", "n/b"} {
				n, _ := strconv.Atoi(tx.Get(key)) // a missing key counts as zero
				tx.Put(key, strconv.Itoa(n+1))
			}
			return nil
		}, concurrency.WithIsolation(levels[i]), concurrency.WithAbortContext(ctx))
		return err
	})
	r, err := all[0].Client().Get(ctx, "n/", clientv3.WithPrefix())
	outside.Check(t, err)
	want := fmt.Sprint(times * len(all))
	if r.Count != 2 || string(r.Kvs[0].Value) != want || string(r.Kvs[1].Value) != want {
		t.Errorf("the counters are %v, want %s", r.Kvs, want)
	}
}
