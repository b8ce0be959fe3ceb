// SPDX-License-Identifier: Apache-2.0

//go:build unix

package etcdapi

import (
	"fmt"
	"net/netip"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"evensong/daemon"
	"evensong/internal/proto/update"
	"evensong/replicated"
)

// BenchmarkBesideWatchers removes 100,000 keys beside 10,000 watchers of other keys. It reports the processor time, and
// its ratio to that beside 1,000 watchers.
func BenchmarkBesideWatchers(b *testing.B) {
	const keys = 100_000
	var rigs [2]*rig
	for i, watchers := range []int{1000, 10_000} {
		r := newRig(b, func(c *daemon.Config) { c.Listen = []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:0")} })
		r.ctx = b.Context()
		r.watchEach(watchers, func(i int) *pb.WatchCreateRequest { // they lie between the keys
			return &pb.WatchCreateRequest{Key: fmt.Appendf(nil, "k%06d/", i*keys/watchers)}
		})
		rigs[i] = r
	}
	for _, c := range []struct {
		name   string
		remove func(r *rig, lease int64)
	}{
		{"delete", func(r *rig, _ int64) { r.deletePrefix("k") }},
		{"revoke", func(r *rig, lease int64) { must(r.LeaseRevoke(r.ctx, &pb.LeaseRevokeRequest{ID: lease})) }},
		{"native", func(r *rig, _ int64) {
			space := must(replicated.Open(r.ctx, r.ListenAddrs()[0].String(), update.StoreSpace))
			defer space.Close()
			must(space.DeleteMap(r.ctx, update.StoreMap))
		}},
	} {
		b.Run(c.name, func(b *testing.B) {
			var times [2][]time.Duration
			for b.Loop() {
				for i, r := range rigs {
					lease := r.lease()
					r.fillLeased("k", keys, 1, lease)
					times[i] = append(times[i], processorTime(func() { c.remove(r, lease) }))
				}
			}
			reportRatio(b, times)
		})
	}
}

// BenchmarkWatcherForEachKey compares 20,000 keys that each have a watcher with 2,000. The watchers get the delete of
// all keys, or catch up with it afterwards. A ratio of 10 is linear.
func BenchmarkWatcherForEachKey(b *testing.B) {
	for _, name := range []string{"delete", "catch-up"} {
		b.Run(name, func(b *testing.B) {
			var times [2][]time.Duration
			for b.Loop() {
				for i, keys := range []int{2000, 20_000} {
					times[i] = append(times[i], watchEachKey(b, keys, name == "catch-up"))
				}
			}
			reportRatio(b, times)
		})
	}
}

func watchEachKey(b *testing.B, keys int, catchesUp bool) time.Duration {
	r := newRig(b)
	defer r.Close()
	r.fill("k", keys, 1)
	var start int64
	var events *sync.WaitGroup
	watch := func() {
		events = r.watchEach(keys, func(i int) *pb.WatchCreateRequest {
			return &pb.WatchCreateRequest{Key: fmt.Appendf(nil, "k%06d", i), StartRevision: start}
		})
	}
	steps := []func(){watch, func() { start = r.deletePrefix("k") }}
	if catchesUp {
		slices.Reverse(steps)
	}
	steps[0]()
	return processorTime(func() {
		steps[1]()
		events.Wait()
	})
}

// watchEach creates n watchers on one stream. The result is done when they have had n messages with events.
func (r *rig) watchEach(n int, create func(int) *pb.WatchCreateRequest) *sync.WaitGroup {
	var created, events sync.WaitGroup
	created.Add(n)
	events.Add(n)
	stream := must(pb.NewWatchClient(r.conn).Watch(r.ctx))
	go func() {
		for answer, err := stream.Recv(); err == nil; answer, err = stream.Recv() {
			if answer.Created {
				created.Done()
			} else {
				events.Done()
			}
		}
	}()
	for i := range n {
		must(0, stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create(i)}}))
	}
	created.Wait()
	return &events
}

// processorTime returns the time that this process spends while a function runs.
func processorTime(f func()) time.Duration {
	used := func() time.Duration {
		var u syscall.Rusage
		must(0, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	runtime.GC()
	before := used()
	f()
	return used() - before
}
