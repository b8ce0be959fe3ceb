// SPDX-License-Identifier: Apache-2.0

package goruntime

import (
	"math"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"

	"evensong/internal/proto/shares"
	"evensong/internal/testing/testwait"
)

func TestGCPercent(t *testing.T) {
	const MiB = 1 << 20
	for _, c := range []struct {
		large        bool
		memory, live int64
		want         int
	}{
		{false, math.MaxInt64, MiB, 800}, // the runtime's least goal is 32 MiB then
		{false, 0, 10 * MiB, 300},
		{false, 0, 20 * MiB, 100},
		{false, 0, 500 * MiB, 100},
		{false, 256 * MiB, MiB, 400},
		{false, 32 * MiB, MiB, 100},
		{true, 0, 100 * MiB, 30},
	} {
		got := gcPercent(c.large, c.live, shares.Garbage.Of(c.memory))
		if got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

// The percentage falls when the heap grows, although the data stays the same.
func TestCollectorFollowsHeap(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(usualPercent))
	read := func(name string) int64 {
		sample := []metrics.Sample{{Name: name}}
		metrics.Read(sample)
		return int64(sample[0].Value.Uint64())
	}
	percent := func() int64 {
		runtime.GC()
		return read("/gc/gogc:percent")
	}
	runtime.GC()
	garbage := 3 * max(read("/gc/heap/live:bytes")+read("/gc/scan/stack:bytes"), leastHeap)
	over := make(chan struct{})
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		new(Collector).FollowCollections(garbage, over)
	}()
	defer func() {
		close(over)
		<-ended
	}()
	testwait.Until(t, func() bool { return percent() > usualPercent }, "a higher percentage for a small heap")
	answer := make([]byte, garbage)
	testwait.Until(t, func() bool { return percent() == usualPercent }, "the usual percentage for a large heap")
	runtime.KeepAlive(answer)
}
