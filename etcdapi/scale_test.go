// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// watched is a daemon with keys, and one watcher for each hundredth key.
type watched struct {
	*rig
	keys int
	old  int64 // revision after the keys were put
}

func newWatched(b *testing.B, keys int) *watched {
	w := &watched{rig: newRig(b), keys: keys}
	w.ctx = b.Context()
	w.fill("", keys, 100)
	w.old = w.put("last", "")
	const perStream = 100
	for i := 0; i < keys; i += 100 * perStream {
		stream := w.watch(w.ctx, &pb.WatchCreateRequest{Key: w.key(i)})
		for k := 1; k < perStream; k++ {
			create := &pb.WatchCreateRequest{Key: w.key(i + 100*k)}
			_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
			must(stream.Recv())
		}
		go func() {
			for err := error(nil); err == nil; {
				_, err = stream.Recv()
			}
		}()
	}
	return w
}

func (*watched) key(i int) []byte { return fmt.Appendf(nil, "%06d", i) }

// page reads some keys from a random one on. The daemon counts all that follow.
func (w *watched) page(limit, revision int64) {
	from := w.key(rand.IntN(w.keys - int(limit)))
	must(w.Range(w.ctx, &pb.RangeRequest{Key: from, RangeEnd: []byte{0}, Limit: limit, Revision: revision}))
}

// compare runs two functions in turn. It reports the median time of the second one, and its ratio to the first one's.
func compare(b *testing.B, first, second func()) {
	var times [2][]time.Duration
	for b.Loop() {
		for i, f := range []func(){first, second} {
			start := time.Now()
			f()
			times[i] = append(times[i], time.Since(start))
		}
	}
	median := func(list []time.Duration) float64 { return float64(slices.Sorted(slices.Values(list))[len(list)/2]) }
	b.ReportMetric(median(times[1]), "ns/op")
	b.ReportMetric(median(times[1])/median(times[0]), "ratio")
}

// BenchmarkTenfold compares 1,000,000 keys and 10,000 watchers with a tenth of both. The daemons keep their data in
// memory and have no peers, so neither a disk nor a ring hides the cost.
func BenchmarkTenfold(b *testing.B) {
	small, large := newWatched(b, 100_000), newWatched(b, 1_000_000)
	value := string(make([]byte, 100))
	for _, c := range []struct {
		name string
		call func(*watched)
	}{
		{"page=500", func(w *watched) { w.page(500, 0) }},
		{"page=10", func(w *watched) { w.page(10, 0) }},
		{"put", func(w *watched) { w.put(string(w.key(rand.IntN(w.keys))), value) }},
		{"watched-put", func(w *watched) { w.put(string(w.key(100*rand.IntN(w.keys/100))), value) }},
		{"old-page=500", func(w *watched) { w.page(500, w.old) }},
	} {
		b.Run(c.name, func(b *testing.B) { compare(b, func() { c.call(small) }, func() { c.call(large) }) })
	}
}
