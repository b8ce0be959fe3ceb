// SPDX-License-Identifier: Apache-2.0

package scenario_test

import (
	"context"
	"testing"
	"time"

	"evensong/internal/shared/jitter"
	"evensong/internal/testing/scenario"
	"evensong/internal/testing/testseed"
)

// TestCounter is the example of CONTRIBUTING.md.
func TestCounter(t *testing.T) {
	for seed := range testseed.Of(t, 2, 500) {
		scenario.Run(t, scenario.Config{Seed: seed, Delay: time.Millisecond}, func(s *scenario.Scenario) {
			s.Start("a", "b", "c")
			results := map[int64]bool{}
			for _, h := range s.Hosts {
				counter := s.Open(h, "demo").Counter("n")
				s.Go(func(ctx context.Context) { // the workload
					for jitter.Sleep(ctx, 100*time.Millisecond) {
						n, err := counter.Add(ctx, 1)
						s.Lock()
						if err == nil && results[n] { // the checker
							s.Violate("ONCE", "two calls have raised the counter to %d", n)
						}
						results[n] = results[n] || err == nil
						s.Unlock()
					}
				})
			}
			s.Storm(10, scenario.Partitions|scenario.Crashes|scenario.Delays)
			s.Heal()
			var before int
			s.Locked(func() { before = len(results) })
			s.Await("LIVE", "the counter rises", func() bool { return len(results) > before+10 })
		})
	}
}
