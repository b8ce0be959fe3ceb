// SPDX-License-Identifier: Apache-2.0

package operation

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"evensong/internal/testing/testetcd/cluster"
	"evensong/internal/testing/testetcd/outside"
)

const (
	savedKeys   = 400_000
	savedBytes  = 1000
	savingMiB   = 2048 // the memory of the shipped manifest
	savingLoads = 8
)

// startSaving starts three daemons with 400 MB of values. It needs root, for the limit of their memory.
func startSaving(t testing.TB) *cluster.Cluster {
	c := cluster.Start(t, cluster.Options{MiB: savingMiB})
	etcd := outside.Client(t, c.Daemons[0].URL)
	for i := 0; i < savedKeys; {
		ops := make([]clientv3.Op, 125)
		for j := range ops {
			ops[j] = putSaved(i)
			i++
		}
		_, err := etcd.Txn(t.Context()).Then(ops...).Commit()
		outside.Check(t, err)
	}
	return c
}

func putSaved(i int) clientv3.Op {
	value := make([]byte, savedBytes)
	rand.Read(value)
	return clientv3.OpPut(fmt.Sprintf("%08d", i), string(value))
}

func overwriteSaved() clientv3.Op { return putSaved(mathrand.IntN(savedKeys)) }

// underLoad makes puts at a daemon while it calls do. It returns the number of puts, and the longest one.
func underLoad(t testing.TB, d *cluster.Daemon, put func() clientv3.Op, do func()) (puts int, longest time.Duration) {
	etcd := outside.Client(t, d.URL)
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	var mu sync.Mutex
	defer writers.Wait()
	defer stop()
	for range savingLoads {
		writers.Go(func() {
			for ctx.Err() == nil {
				began := time.Now()
				_, err := etcd.Do(t.Context(), put())
				took := time.Since(began)
				if err != nil {
					t.Error(err)
					return
				}
				mu.Lock()
				puts++
				longest = max(longest, took)
				mu.Unlock()
			}
		})
	}
	do()
	stop()
	writers.Wait()
	return puts, longest
}

// save reads a snapshot, and drops it: the client's disk is not that of the daemon.
func save(t testing.TB, d *cluster.Daemon) {
	conn := outside.Client(t, d.URL).ActiveConnection()
	stream, err := pb.NewMaintenanceClient(conn).Snapshot(t.Context(), &pb.SnapshotRequest{})
	size := 0
	for err == nil {
		var part *pb.SnapshotResponse
		part, err = stream.Recv()
		size += len(part.GetBlob())
	}
	if !errors.Is(err, io.EOF) || size < savedKeys*savedBytes {
		t.Errorf("a snapshot ends after %d bytes: %v", size, err)
	}
}

// TestSavesUnderLoad takes four snapshots at once. A daemon that exceeds its memory would be killed.
func TestSavesUnderLoad(t *testing.T) {
	outside.Long(t)
	d := startSaving(t).Daemons[0]
	puts, longest := underLoad(t, d, overwriteSaved, func() {
		var saves sync.WaitGroup
		for range 4 {
			saves.Go(func() { save(t, d) })
		}
		saves.Wait()
	})
	t.Logf("%d puts, the longest in %v; the daemon had at most %d of %d MiB", puts, longest, peakMiB(t, d), savingMiB)
}

// BenchmarkSave reports the longest put during a snapshot, and during as long a time without one.
func BenchmarkSave(b *testing.B) {
	outside.Long(b)
	d := startSaving(b).Daemons[0]
	// After the fill, the daemons compact their logs.
	_, first := underLoad(b, d, overwriteSaved, func() { time.Sleep(15 * time.Second) })
	b.Logf("before the first snapshot: longest put %v", first)
	var with, without, saving time.Duration
	for b.Loop() {
		began := time.Now()
		puts, longest := underLoad(b, d, overwriteSaved, func() { save(b, d) })
		took := time.Since(began)
		idlePuts, idleLongest := underLoad(b, d, overwriteSaved, func() { time.Sleep(took) })
		b.Logf("%v: %d puts, longest %v; without a snapshot %d, longest %v", took, puts, longest, idlePuts, idleLongest)
		with = max(with, longest)
		without = max(without, idleLongest)
		saving += took
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(saving.Seconds()/float64(b.N), "s/save")
	b.ReportMetric(with.Seconds()*1000, "ms-longest-put")
	b.ReportMetric(without.Seconds()*1000, "ms-longest-put-without")
	b.ReportMetric(float64(peakMiB(b, d)), "MiB-peak")
}
