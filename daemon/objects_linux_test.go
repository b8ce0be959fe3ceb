// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"sync"
	"testing"
	"time"

	"evensong/replicated"
)

// BenchmarkObjects reports the CPU time of one member and its program, for calls of a state machine and of a map.
func BenchmarkObjects(b *testing.B) {
	cfg := members(b, 1, func(*Config) {})[0]
	cfg.Listen, cfg.TokenTimeout = nil, 2*time.Second
	ctx := b.Context()
	s, err := startOnSockets(ctx, b, cfg).Open(ctx, "bench", replicated.WithLatest(), replicated.WithBatchedOperations())
	mustRun(b, err)
	machine, err := replicated.OpenMachine(ctx, s, "machine", func() *sum { return new(sum) })
	mustRun(b, err)
	pages, err := replicated.OpenMap[sum](ctx, s, "pages")
	mustRun(b, err)
	do := func() error {
		_, err := machine.Do(ctx, 1)
		return err
	}
	for _, load := range []struct {
		name    string
		callers int
		call    func() error
	}{
		{"lone-do", 1, do},
		{"many-do", 64, do},
		{"lease-read", 1, func() error { return machine.Read(ctx, func(*sum) {}) }},
		{"update", 1, func() error {
			_, err := pages.Update(ctx, "k", func(v sum) (sum, error) { return sum{v.N + 1}, nil })
			return err
		}},
	} {
		b.Run(load.name, func(b *testing.B) {
			b.ReportAllocs()
			before := cpuTime()
			var callers sync.WaitGroup
			for range load.callers {
				callers.Go(func() {
					for range b.N/load.callers + 1 {
						if err := load.call(); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			callers.Wait()
			b.ReportMetric(float64(cpuTime()-before)/float64(b.N), "cpu-ns/op")
		})
	}
}
