// SPDX-License-Identifier: Apache-2.0

package operation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testetcd/outside"
)

// TestMix lets a seeded mix of greedy, slow and paused clients call one of three daemons with a full store and little
// memory. No daemon may die or leave the ring, and a healthy client must notice little. The test needs root and a quiet
// machine. EVENSONG_MIX_TIME sets its time for each size of memory, and EVENSONG_MIX_SEED its seed.
func TestMix(t *testing.T) {
	outside.Long(t)
	runMixes(t, false, 256, 512, 2048)
}

// TestMixBesideNativeClients adds programs that copy the store, and senders of long messages. They keep the ring and
// the processors busy, so the test reports the times of the healthy client without a bound.
func TestMixBesideNativeClients(t *testing.T) {
	outside.Long(t)
	runMixes(t, true, 256, 512)
}

func runMixes(t *testing.T, hasNative bool, mebibytes ...int) {
	length, err := time.ParseDuration(cmp.Or(os.Getenv("EVENSONG_MIX_TIME"), "1m"))
	outside.Check(t, err)
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("EVENSONG_MIX_SEED"), "1"), 10, 64)
	outside.Check(t, err)
	for _, mib := range mebibytes {
		t.Run(fmt.Sprint(mib, "MiB"), func(t *testing.T) { runMix(t, mib, hasNative, length, seed) })
	}
}

// A mix has the clients of one daemon.
type mix struct {
	t     *testing.T
	c     *cluster.Cluster
	d     *cluster.Daemon
	etcd  *clientv3.Client
	mib   int
	alive context.Context // ends when a daemon dies
	keys  []int           // for each of valueSizes

	churning sync.Mutex // the store has room for one set of keys that come and go

	mu       sync.Mutex
	outcomes map[string]int
}

// valueSizes each have a fourth of the store.
var valueSizes = []int{10, 100, 1000, 50_000}

const (
	churnKeys = 10_000
	abusers   = 8
)

func mixKey(size, i int) string { return fmt.Sprintf("/k/%d/%08d", size, i) }

func runMix(t *testing.T, mib int, hasNative bool, length time.Duration, seed uint64) {
	c := cluster.Start(t, cluster.Options{MiB: mib})
	m := &mix{t: t, c: c, d: c.Daemons[0], mib: mib, outcomes: map[string]int{}}
	m.etcd = outside.Client(t, m.d.URL)
	m.fill()
	t.Logf("the store is full with %v keys; the daemon had at most %d MiB", m.keys, peakMiB(t, m.d))
	if hasNative {
		m.keepCopies()
	}
	changes := m.logged("membership changed")

	m.alive = m.watchDaemons()
	finishProbe := m.startProbe()
	ctx, stop := context.WithTimeout(m.alive, length)
	defer stop()
	var running sync.WaitGroup
	for i := range uint64(abusers) {
		running.Go(func() { m.abuse(ctx, rand.New(rand.NewPCG(seed, i))) })
	}
	if hasNative {
		running.Go(func() { m.runNative(ctx, seed) })
	}
	measured, err := finishProbe(ctx)
	running.Wait()
	outside.Check(t, cmp.Or(context.Cause(m.alive), err))

	for _, outcome := range slices.Sorted(maps.Keys(m.outcomes)) {
		t.Logf("%6d %s", m.outcomes[outcome], outcome)
	}
	t.Logf("%d clients were closed as slow", m.logged("closes its connection"))
	p99 := max(m.report("reads", measured.Reads), m.report("events", measured.Events))
	if p99 >= time.Second && !hasNative {
		t.Error("the reads or events of the healthy client take a second or more at p99")
	}
	n := m.logged("membership changed") - changes
	if n > 0 {
		t.Errorf("the daemons have logged %d changes of the membership", n)
	}
	for _, d := range c.Daemons {
		d.AwaitReady()
		t.Logf("%s had at most %d MiB", d.Name, peakMiB(t, d))
	}
	whole := m.connect()
	defer whole.close()
	outside.Check(t, whole.call(t.Context(), "KV/Range", prefixRange("/"), 0))
}

// watchDaemons returns a context that ends when a daemon dies. The clients would wait for that daemon forever.
func (m *mix) watchDaemons() context.Context {
	alive, end := context.WithCancelCause(m.t.Context())
	go func() {
		for ; alive.Err() == nil; time.Sleep(100 * time.Millisecond) {
			for _, d := range m.c.Daemons {
				if !d.Running() {
					end(fmt.Errorf("daemon %s has died: %v", d.Name, d.Cmd.ProcessState))
				}
			}
		}
	}()
	m.t.Cleanup(func() { end(nil) })
	return alive
}

func (m *mix) logged(text string) (n int) {
	for _, d := range m.c.Daemons {
		n += strings.Count(d.Output(), text)
	}
	return n
}

// report logs the times of the healthy client, and returns their 99th percentile.
func (m *mix) report(what string, times []time.Duration) time.Duration {
	if len(times) == 0 {
		m.t.Fatalf("the healthy client has had no %s", what)
	}
	slices.Sort(times)
	p99 := times[len(times)*99/100]
	m.t.Logf("%d %s: median %v, p99 %v, longest %v", len(times), what, times[len(times)/2], p99, times[len(times)-1])
	return p99
}

// fill fills the store, but for the keys of churn.
func (m *mix) fill() {
	ctx := m.t.Context()
	_, err := m.etcd.Put(ctx, "/healthy", "0")
	outside.Check(m.t, err)
	outside.Check(m.t, m.putChurn(ctx, 0))
	m.keys = make([]int, len(valueSizes))
	for i := 0; err == nil; i = (i + 1) % len(valueSizes) {
		size := valueSizes[i]
		var txns []clientv3.Op
		n := m.keys[i]
		for bytes := 0; bytes < 400_000; {
			var puts []clientv3.Op
			for ; len(puts) < 64 && bytes < 400_000; n++ {
				puts = append(puts, clientv3.OpPut(mixKey(size, n), strings.Repeat("x", size)))
				bytes += size + 80
			}
			txns = append(txns, clientv3.OpTxn(nil, puts, nil))
		}
		for part := range slices.Chunk(txns, 32) {
			_, err = m.etcd.Txn(ctx).Then(part...).Commit()
			if err != nil {
				break
			}
			m.keys[i] = min(m.keys[i]+64*len(part), n)
		}
	}
	if !errors.Is(err, rpctypes.ErrNoSpace) {
		m.t.Fatal(err)
	}
	_, err = m.etcd.Delete(ctx, "/churn/", clientv3.WithPrefix())
	outside.Check(m.t, err)
}

// putChurn puts churnKeys keys, or half as many with a lease.
func (m *mix) putChurn(ctx context.Context, lease clientv3.LeaseID) error {
	keys := churnKeys
	if lease != 0 {
		keys /= 2
	}
	for i := 0; i < keys; i += 100 {
		var puts []clientv3.Op
		for k := i; k < i+100; k++ {
			key := fmt.Sprintf("/churn/%05d", k)
			puts = append(puts, clientv3.OpPut(key, strings.Repeat("c", 50), clientv3.WithLease(lease)))
		}
		_, err := m.etcd.Txn(ctx).Then(puts...).Commit()
		if err != nil {
			return err
		}
	}
	return nil
}

func prefixRange(prefix string) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(prefix))}
}
