// SPDX-License-Identifier: Apache-2.0

package datatest

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/testing/scenario"
	"evensong/internal/testing/testmutant"
	"evensong/internal/testing/testseed"
	"evensong/replicated"
)

const ms = time.Millisecond

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "TestHandOverUnderFaults") }

// Readers with the page and with deadlines see each finished write, while the network and the daemons fail.
func TestQuorumReadsUnderFaults(t *testing.T) {
	for seed := range testseed.Of(t, 2, 10) {
		cfg := scenario.Config{Seed: seed, Delay: time.Duration(1+seed%5) * ms, TCP: seed%2 == 0}
		scenario.Run(t, cfg, func(s *scenario.Scenario) {
			s.Start("a", "b", "c")
			var written [3]atomic.Int64
			for i, h := range s.Hosts {
				m, err := replicated.OpenMap[int](s.T.Context(), s.Open(h, "s"), "m")
				s.Require(err == nil, "LIVE", "%v", err)
				s.Go(func(ctx context.Context) { countUp(ctx, m, h.Name, &written[i]) })
				for k := range 6 {
					s.Go(func(ctx context.Context) { wantCounts(ctx, s, m, s.Hosts[k%3].Name, &written[k%3]) })
				}
			}
			s.Storm(12, scenario.Partitions|scenario.Crashes|scenario.Delays)
		})
	}
}

// countUp writes growing numbers to a key, and notes each finished write.
func countUp(ctx context.Context, m *replicated.Map[int], key string, written *atomic.Int64) {
	for n := 1; ctx.Err() == nil; n++ {
		err := m.Put(ctx, key, n)
		if err == nil {
			written.Store(int64(n))
		}
		time.Sleep(20 * ms)
	}
}

// wantCounts reads the key of countUp until ctx ends.
func wantCounts(ctx context.Context, s *scenario.Scenario, m *replicated.Map[int], key string, written *atomic.Int64) {
	for i := 0; ctx.Err() == nil; i++ {
		limited, cancel := context.WithTimeout(ctx, ms<<(i%13))
		least := written.Load()
		got, err := m.Get(limited, key)
		cancel()
		isAnswer := err == nil || errors.Is(err, replicated.ErrNotFound)
		if isAnswer && int64(got) < least {
			s.Violate("DATA-2", "a read of %q returns %d after the write of %d", key, got, least)
			return
		}
		time.Sleep(7 * ms)
	}
}
