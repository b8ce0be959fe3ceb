// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"
)

// linkRows returns the rows for one arrangement of daemons and senders, by the line that sums them up.
func linkRows(sizes []int, isFromAll bool) map[string][]linkRow {
	rows := map[string][]linkRow{}
	add := func(line, variant string, mbit int, trip, queue time.Duration, loss int) {
		l := layout{sizes, trip * time.Millisecond, mbit}
		rows[line] = append(rows[line], linkRow{l, queue * time.Millisecond, loss, isFromAll, variant, 0})
	}
	for _, queue := range []time.Duration{20, 200} {
		for _, trip := range []time.Duration{1, 20, 80} {
			for _, mbit := range []int{2, 10, 100} {
				for _, variant := range []string{"unaccelerated", "fixed"} {
					if isFromAll {
						add(fmt.Sprintf("%s, %3d Mbit/s", variant, mbit), variant, mbit, trip, queue, 0)
					}
				}
			}
			for loss := range 2 {
				for _, mbit := range []int{2, 10, 100} {
					add(fmt.Sprintf("%4d Mbit/s, queue %3d", mbit, queue), "steady", mbit, trip, queue, loss)
				}
				add(fmt.Sprintf("1000 Mbit/s, trip %2d", trip), "steady", 1000, trip, queue, loss)
			}
		}
	}
	for _, mbit := range []int{10, 100} {
		for _, variant := range []string{"longer", "narrower", "jitter", "rival"} {
			add(variant, variant, mbit, 20, 200, 0)
		}
		add("policed", "policed", mbit, 20, 20, 0)
		add("loss of 5 %", "lossy", mbit, 20, 200, 5)
		add("queue of 3 ms", "shallow", mbit, 20, 3, 0)
	}
	return rows
}

// TestScoreboardOfLinks prints how well the ring fills uplinks. Headers limit the goodput to about 92 %.
func TestScoreboardOfLinks(t *testing.T) {
	first, last := scoreboardSeeds(t)
	var mu sync.Mutex
	scores := map[string][]linkScore{}
	t.Cleanup(func() { printLinkScores(scores) })
	for i := range 4 {
		for line, rows := range linkRows([][]int{{1, 1, 1}, {3, 3}}[i/2], i%2 == 1) {
			for _, r := range rows {
				t.Run(r.String(), func(t *testing.T) {
					t.Parallel()
					for seed := first; seed <= last; seed++ {
						s := r.play(t, seed)
						t.Logf("%v, seed %d: %.2f", r, seed, s)
						mu.Lock()
						scores[line] = append(scores[line], s)
						mu.Unlock()
					}
				})
			}
		}
	}
}

func printLinkScores(scores map[string][]linkScore) {
	fmt.Printf("%-24s runs goodput worst dropped worst views locks small/ms fairness\n", "medians")
	for _, line := range slices.Sorted(maps.Keys(scores)) {
		var goodput, dropped, latency []float64
		var views, locks float64
		fairness := 1.0
		for _, s := range scores[line] {
			goodput = append(goodput, s.goodput)
			dropped = append(dropped, s.dropped)
			latency = append(latency, s.latency)
			views += s.views
			locks += s.locks
			fairness = min(fairness, s.fairness)
		}
		fmt.Printf("%-24s %4d %7.1f %5.0f %7.1f %5.1f %5.0f %5.0f %8.1f %8.2f\n", line, len(goodput), medianOf(goodput),
			slices.Min(goodput), medianOf(dropped), slices.Max(dropped), views, locks, medianOf(latency), fairness)
	}
}
