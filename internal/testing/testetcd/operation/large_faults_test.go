// SPDX-License-Identifier: Apache-2.0

package operation

import (
	"context"
	"math/rand/v2"
	"os"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testetcd/outside"
	"evensong/replicated"
)

// holdLock takes a lock at a daemon, and fails the test if it ends before the test does.
func holdLock(t *testing.T, d *cluster.Daemon) {
	space, err := replicated.Open(t.Context(), d.Addr, "locks")
	outside.Check(t, err)
	held := make(chan struct{})
	var holder sync.WaitGroup
	holder.Go(func() {
		err := space.Lock(t.Context(), d.Name, func(ctx context.Context, _ replicated.Token) error {
			close(held)
			<-ctx.Done()
			return context.Cause(ctx)
		})
		if t.Context().Err() == nil {
			t.Errorf("the lock at %s has ended: %v", d.Name, err)
		}
	})
	t.Cleanup(func() {
		holder.Wait()
		space.Close()
	})
	<-held
}

func statusOf(t *testing.T, d *cluster.Daemon) api.Status {
	status, err := admin.NewClient(d.Admin, admin.DialOptions{}).Status(t.Context())
	outside.Check(t, err)
	return status
}

// awaitCopy returns when a restarted daemon has all data in its memory and on its disk.
func awaitCopy(t *testing.T, d *cluster.Daemon) {
	awaitKeys(t, d.URL)
	for began := time.Now(); statusOf(t, d).Data.Unready != ""; time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > 5*time.Minute {
			t.Fatalf("%s is not ready: %s", d.Name, statusOf(t, d).Data.Unready)
		}
	}
}

// TestLargeStoreUnderFaults gives three daemons 900 MB of values. Under writes, each long job must leave the ring and
// the locks alone. The log has the time of each job, and its longest put. The test needs 12 GiB of memory.
func TestLargeStoreUnderFaults(t *testing.T) {
	outside.Long(t)
	t.Setenv("GOMEMLIMIT", "4400MiB") // the least for which this store fits the default DataLimit
	c := cluster.Start(t, cluster.Options{})
	first := c.Daemons[0]
	last := c.Daemons[2]
	etcd := outside.Client(t, first.URL)
	half := shape{largeValues.keys / 2, largeValues.bytes}
	half.fill(t, etcd, allTenths...)
	overwrite := func() clientv3.Op { return half.put(rand.IntN(half.keys)) }
	holdLock(t, first)
	holdLock(t, c.Daemons[1])
	restart := func(meanwhile func()) {
		last.Kill()
		time.Sleep(time.Second)
		meanwhile()
		last.Start()
		awaitCopy(t, last)
	}
	for _, job := range []struct {
		name    string
		changes uint64 // of the ring
		do      func()
	}{
		{"kill", 2, func() { restart(func() {}) }},
		{"copy", 2, func() { restart(func() { outside.Check(t, os.RemoveAll(last.StateDir+"/data")) }) }},
		{"snapshot save", 0, func() { save(t, first) }},
		{"compaction", 0, func() {
			now, err := etcd.Get(t.Context(), "k")
			outside.Check(t, err)
			_, err = etcd.Compact(t.Context(), now.Header.Revision, clientv3.WithCompactPhysical())
			outside.Check(t, err)
		}},
		{"delete of a tenth", 0, func() {
			_, err := etcd.Delete(t.Context(), tenth(3), clientv3.WithPrefix())
			outside.Check(t, err)
			time.Sleep(5 * time.Second)
		}},
	} {
		before := statusOf(t, first).Order.MembershipChanges
		began := time.Now()
		puts, longest := underLoad(t, first, overwrite, job.do)
		t.Logf("%s: %v, beside %d puts; the longest took %v", job.name, time.Since(began), puts, longest)
		changes := statusOf(t, first).Order.MembershipChanges - before
		if changes > job.changes {
			t.Errorf("%s: the ring has changed %d times, want %d", job.name, changes, job.changes)
		}
	}
	for _, d := range c.Daemons {
		t.Logf("%s had at most %d MiB", d.Name, peakMiB(t, d))
	}
}
