// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/node"
	"evensong/internal/sim/network"
	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

// distantRing is three daemons without settings, each with a program.
type distantRing struct {
	*Cluster
	trip time.Duration
	maps []*replicated.Map[string]
}

func startDistantRing(t *testing.T, trip time.Duration, isDurable bool) *distantRing {
	names := []string{"a", "b", "c"}
	cfg := Config{Seed: 1, Delay: trip / 2}
	if !isDurable {
		cfg.tune = new(func(c *node.Config) {
			c.DataDurable = false
			c.Disk = nil
		})
	}
	r := &distantRing{Cluster: cfg.Start(t, names...), trip: trip}
	for _, name := range names {
		m, err := replicated.OpenMap[string](t.Context(), r.Open(name, "space"), name)
		if err == nil {
			err = m.Put(t.Context(), "key", "value") // the first update also registers the program
		}
		if err != nil {
			t.Fatal(err)
		}
		r.maps = append(r.maps, m)
	}
	return r
}

// timePuts returns the mean and the 99th percentile of the latencies at a member, in round trips.
func (r *distantRing) timePuts(member, count int, pause time.Duration) (mean, p99 float64) {
	var trips []float64
	for i := range count {
		time.Sleep(pause + pause*time.Duration(i%17)/16)
		begin := time.Now()
		err := r.maps[member].Put(r.t.Context(), "key", "value")
		if err != nil {
			r.t.Fatal(err)
		}
		trips = append(trips, float64(time.Since(begin))/float64(r.trip))
		mean += trips[i] / float64(count)
	}
	slices.Sort(trips)
	p99 = trips[count*99/100]
	r.t.Logf("member %d, pause %v: mean %.2f, p99 %.2f round trips", member, pause, mean, p99)
	return mean, p99
}

// keepBusy starts callers at the first members, and returns the count of their puts.
func (r *distantRing) keepBusy(members, callers int, value string) *atomic.Int64 {
	ctx, cancel := context.WithCancel(r.t.Context())
	var puts atomic.Int64
	var running sync.WaitGroup
	for i := range callers {
		running.Go(func() {
			for r.maps[i%members].Put(ctx, "key", value) == nil {
				puts.Add(1)
			}
		})
	}
	r.t.Cleanup(running.Wait)
	r.t.Cleanup(cancel)
	return &puts
}

// A lost datagram of any kind costs a busy caller a few round trips.
func TestDistantPutsUnderLoss(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for _, isDurable := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := startDistantRing(t, 20*time.Millisecond, isDurable)
			r.inject(lossy(0.01, false, true), r.daemons...)
			_, p99 := r.timePuts(0, 1500, 0)
			if p99 > 10 {
				t.Errorf("on disk %v: the p99 is %.1f round trips, want at most 10", isDurable, p99)
			}
		})
	}
}

// A lone caller needs little more than one round trip for a put.
func TestDistantLoneCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mean, _ := startDistantRing(t, 20*time.Millisecond, false).timePuts(0, 500, 0)
		if 1/mean < 0.85 {
			t.Errorf("%.2f puts in a round trip, want at least 0.85", 1/mean)
		}
	})
}

// Beside a busy caller, a put of another member takes two round trips, as on an idle ring. At worst it takes a rotation
// and a round trip, as with a token that never rests.
func TestDistantOthersDoNotWait(t *testing.T) {
	testlong.Test(t, "a long simulation")
	synctest.Test(t, func(t *testing.T) {
		r := startDistantRing(t, 20*time.Millisecond, false)
		r.keepBusy(1, 1, "value")
		for _, pause := range []time.Duration{0, 50 * time.Millisecond, 400 * time.Millisecond} {
			for member := 1; member < 3; member++ {
				mean, p99 := r.timePuts(member, 34, pause)
				if mean > 2.1 || p99 > 2.6 {
					t.Errorf("member %d, pause %v: mean %.2f, p99 %.2f round trips", member, pause, mean, p99)
				}
			}
		}
	})
}

// Windows and the input of a client follow the distance.
func TestDistantThroughput(t *testing.T) {
	testlong.Test(t, "large data")
	for members, want := range map[int]int64{1: 1500, 3: 3000} {
		synctest.Test(t, func(t *testing.T) {
			puts := startDistantRing(t, 20*time.Millisecond, false).keepBusy(members, 256, strings.Repeat("v", 10_000))
			time.Sleep(600 * time.Millisecond)
			puts.Store(0)
			time.Sleep(500 * time.Millisecond)
			rate := 2 * puts.Load()
			t.Logf("callers at %d members: %d puts of 10 kB a second", members, rate)
			if rate < want {
				t.Errorf("want at least %d", want)
			}
		})
	}
}

// The ring's own traffic fills a narrow link. That makes no member late, and clients send nothing twice.
func TestDistantNarrowLink(t *testing.T) {
	const byteTime = 400 * time.Nanosecond // 20 Mbit/s
	const length = 15 * time.Second
	const valueBytes = 10_000
	for _, trip := range testlong.Cases(t, 3, millis(20, 60, 100)) {
		synctest.Test(t, func(t *testing.T) {
			r := startDistantRing(t, trip, false)
			r.inject(func(d *daemon) { d.Out = network.Lane{ByteTime: byteTime, Queue: time.Second} }, r.daemons[0])
			first := configurationAt(r.daemons[1]).ID
			puts := r.keepBusy(1, 64, strings.Repeat("v", valueBytes))
			time.Sleep(length)
			used := float64(puts.Load()*2*valueBytes) / float64(length/byteTime)
			hasChanged := configurationAt(r.daemons[1]).ID != first
			t.Logf("%v: puts use %.2f of the link", trip, used)
			if used < 0.5 || hasChanged {
				t.Errorf("%v: LIVE-17: puts use %.2f of the link; the ring has changed: %v", trip, used, hasChanged)
			}
		})
	}
}
