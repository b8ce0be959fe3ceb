// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/ring"
	"evensong/internal/sim/network"
	"evensong/internal/testing/testlong"
	"evensong/replicated"
)

// fastRow returns a row of three daemons, each with an uplink of 8 Gbit/s. Their round trip is 1 ms.
func fastRow(variant string, isFromAll bool) linkRow {
	return linkRow{
		layout: layout{[]int{1, 1, 1}, time.Millisecond, 8000}, queue: 5 * time.Millisecond, isFromAll: isFromAll,
		variant: variant, duration: 300 * time.Millisecond,
	}
}

// gigabits returns the throughput of all senders of a fastRow, in Gbit/s.
func (r linkRow) gigabits(s linkScore) float64 {
	const copies = 2
	perSender := s.goodput / 100 * float64(r.mbit) / 1000 / copies
	if r.isFromAll {
		return perSender * float64(len(r.sizes))
	}
	return perSender
}

// limitHost applies the variants in which hosts limit the ring.
func (x *linkTrial) limitHost(d *daemon) {
	switch x.variant {
	case "busy":
		x.stall(d, time.Millisecond, 50*time.Microsecond, 4<<20)
	case "small socket":
		x.stall(d, 800*time.Microsecond, 5*time.Millisecond, network.SocketBytes)
	}
}

// stall lets a daemon alternate between a pause and work. In a pause, its socket holds so many bytes.
func (x *linkTrial) stall(d *daemon, pause, work time.Duration, bytes int) {
	d.Paused, d.socket = true, network.SocketBytes-bytes
	x.c.net.After(pause, func() {
		d.node.SetSocketWait(pause / 2) // the mean
		d.resume()
		d.node.SetSocketWait(0)
		x.c.net.After(time.Duration(x.c.net.Rand.Int64N(int64(2*work))), func() { x.stall(d, pause, work, bytes) })
	})
}

// Windows grow while neither links nor hosts have a queue. Senders get equal shares, and small messages stay quick.
func TestFastLinks(t *testing.T) {
	testlong.Test(t, "large data")
	for isFromAll, least := range map[bool]float64{false: 2, true: 3.8} {
		r := fastRow("steady", isFromAll)
		s := r.play(t, 1)
		if r.gigabits(s) < least || s.fairness < 0.9 || s.latency > 2.5 || s.dropped+s.views+s.locks > 0 {
			t.Errorf("fast: %v: %.2f Gbit/s, %+v", r, r.gigabits(s), s)
		}
	}
}

// Larger windows cost nothing where the usual ones nearly fill a buffer, a link or the hosts. The least throughput is
// nine tenths of that without headroom.
func TestFastLinksWithoutRoom(t *testing.T) {
	testlong.Test(t, "four simulations of fast links")
	for _, row := range []struct {
		name, variant string
		mbit          int
		queue         time.Duration
		least         float64 // Gbit/s
		window        float64 // at most
	}{
		{"shallow switch buffer", "steady", 8000, 420 * time.Microsecond, 1.7, 1.25 * ring.DefaultTune},
		{"small socket buffer", "small socket", 8000, 5 * time.Millisecond, 1.6, 1.5 * ring.DefaultTune},
		{"busy hosts", "busy", 8000, 5 * time.Millisecond, 0.9, ring.DefaultTune},
		{"narrow link", "steady", 1000, 20 * time.Millisecond, 0.6, ring.DefaultTune},
	} {
		r := fastRow(row.variant, true)
		r.mbit, r.queue = row.mbit, row.queue
		s := r.play(t, 1)
		if r.gigabits(s) < row.least || s.window > row.window || s.dropped > 0.2 || s.views+s.locks > 0 {
			t.Errorf("room: %s: %.2f Gbit/s, %+v", row.name, r.gigabits(s), s)
		}
	}
}

// Updates gain from larger windows, too, while a read takes less than a rotation, and a lock holds.
func TestFastLinksForData(t *testing.T) {
	testlong.Test(t, "a simulation of fast links")
	const callers, duration = 400, 400 * time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		x := &linkTrial{linkRow: fastRow("steady", false), uplinks: make([]network.Lane, 3)}
		x.connect(t, 1)
		x.c.inject(x.limit, x.c.daemons...)
		other := x.c.Open("b1", "other")
		held := keepLock(t, other, "lock")
		reader := openMap[string](t, other, "settings")
		m := openMap[string](t, x.c.Open("a1", "files"), "files")
		var puts atomic.Int64
		value := strings.Repeat("x", bulkBytes)
		for i := range callers {
			go func() {
				for m.Put(t.Context(), strconv.Itoa(i), value) == nil {
					puts.Add(1)
				}
			}()
		}
		longestRead(t, reader, duration/2)
		puts.Store(0)
		began := time.Now()
		longest := longestRead(t, reader, duration/2)
		gigabits := float64(puts.Load()) * bulkBytes * 8 / float64(time.Since(began))
		t.Logf("%.2f Gbit/s, and the longest read takes %v", gigabits, longest)
		if gigabits < 2 || longest >= 3*x.trip/2 || held.Err() != nil {
			t.Errorf("data: too slow, or the lock has ended: %v", held.Err())
		}
	})
}

// longestRead reads a map each millisecond for some time.
func longestRead(t *testing.T, m *replicated.Map[string], duration time.Duration) (longest time.Duration) {
	for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(time.Millisecond) {
		began := time.Now()
		if _, err := m.All(t.Context()); err != nil {
			t.Fatal(err)
		}
		longest = max(longest, time.Since(began))
	}
	return longest
}

// TestScoreboardOfFastLinks prints what three daemons deliver on fast links. Processors cost no time, except in the
// variants of limitHost.
func TestScoreboardOfFastLinks(t *testing.T) {
	first, last := scoreboardSeeds(t)
	const micro = time.Microsecond
	for _, row := range []struct {
		variant     string
		mbit        int
		trip, queue time.Duration
		loss        int
	}{
		{"steady", 8000, 1000, 5000, 0}, {"unaccelerated", 8000, 1000, 5000, 0}, {"short", 8000, 1000, 5000, 0},
		{"steady", 8000, 100, 5000, 0}, {"unaccelerated", 8000, 100, 5000, 0}, {"steady", 8000, 4000, 5000, 0},
		{"steady", 1000, 1000, 20000, 0}, {"steady", 1000, 4000, 20000, 0}, {"steady", 8000, 1000, 5000, 1},
		{"steady", 8000, 1000, 200, 0}, {"steady", 8000, 1000, 420, 0}, {"steady", 8000, 1000, 800, 0},
		{"small socket", 8000, 1000, 5000, 0}, {"busy", 8000, 1000, 5000, 0}, {"fixed", 8000, 1000, 5000, 0},
	} {
		for _, isFromAll := range []bool{false, true} {
			r := fastRow(row.variant, isFromAll)
			r.mbit, r.loss = row.mbit, row.loss
			r.trip, r.queue = row.trip*micro, row.queue*micro
			name := fmt.Sprintf("%s_m%d_r%v_q%v_l%d_%t", r.variant, r.mbit, r.trip, r.queue, r.loss, isFromAll)
			t.Run(name, func(t *testing.T) {
				for seed := first; seed <= last; seed++ {
					s := r.play(t, seed)
					fmt.Printf("%-42s %.2f Gbit/s, small %.1f ms, dropped %.2f %%, fairness %.2f, window %.0f\n",
						name, r.gigabits(s), s.latency, s.dropped, s.fairness, s.window)
				}
			})
		}
	}
}
