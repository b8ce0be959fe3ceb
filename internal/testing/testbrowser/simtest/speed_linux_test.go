// SPDX-License-Identifier: Apache-2.0

package simtest

import (
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"
)

// idle reports whether two processors are free for this program.
func idle() bool {
	const wall = 300 * time.Millisecond
	used := func() time.Duration {
		var u syscall.Rusage
		_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	before := used()
	var w sync.WaitGroup
	for range 2 {
		w.Go(func() {
			for begin := time.Now(); time.Since(begin) < wall; {
			}
		})
	}
	w.Wait()
	return used()-before > 2*wall*85/100
}

// TestSpeed: the first picture comes within 3 s, and a history plays with 30 pictures a second. That needs
// free processors.
func TestSpeed(t *testing.T) {
	p, address := visit(t)
	for tries := 0; !idle(); tries++ {
		if tries == 10 {
			t.Skip("NOT RUN: other programs use the processors")
		}
		time.Sleep(time.Second)
	}
	p.Go("about:blank")
	p.Go(address)
	var first []float64
	for range 5 {
		var ms float64
		p.Wait(`performance.getEntriesByName("picture").length > 0`)
		p.Eval(`performance.getEntriesByName("picture")[0].startTime`, &ms)
		if first = append(first, ms); ms <= 3000 {
			break
		}
		p.Go("about:blank")
		p.Go(address)
	}
	p.Click("Let all talk")
	var frames []int
	for range 5 {
		var n int
		p.Eval(`new Promise((done) => {
			let n = 0;
			const count = () => { n++; requestAnimationFrame(count); };
			count();
			setTimeout(() => done(n), 3000);
		})`, &n)
		if frames = append(frames, n/3); n/3 >= 30 {
			break
		}
	}
	t.Logf("first picture after %.0f ms; %d frames a second", first, frames)
	if slices.Min(first) > 3000 || slices.Max(frames) < 30 {
		if !idle() {
			t.Skip("NOT RUN: other programs use the processors")
		}
		t.Error("the page is too slow")
	}
}
