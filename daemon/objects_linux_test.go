// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"evensong/replicated"
)

// An objectLoad is a row of BenchmarkObjects.
type objectLoad struct {
	name    string
	callers int
	call    func() error
}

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
	update := func(key string) error {
		_, err := pages.Update(ctx, key, func(v sum) (sum, error) { return sum{v.N + 1}, nil })
		return err
	}
	var calls atomic.Int64
	loads := []objectLoad{
		{"lone-do", 1, do},
		{"many-do", 64, do},
		{"lease-read", 1, func() error { return machine.Read(ctx, func(*sum) {}) }},
		{"update", 1, func() error { return update("k") }},
		{"update-one-key", 64, func() error { return update("k") }},
		{"update-many-keys", 64, func() error { return update(strconv.FormatInt(calls.Add(1)%1000, 10)) }},
		{"many-put", 64, func() error { return pages.Put(ctx, "k", sum{1}) }},
	}
	for _, load := range slices.Concat(loads, mapReads(b, s)) {
		b.Run(load.name, func(b *testing.B) {
			mustRun(b, load.call()) // the first two reads of a value fill the cache
			mustRun(b, load.call())
			b.ReportAllocs()
			b.ResetTimer()
			before := cpuTime()
			var callers sync.WaitGroup
			for range load.callers {
				callers.Go(func() {
					for range (b.N + load.callers - 1) / load.callers {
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

// mapReads returns repeated reads of values of several shapes, and of whole maps.
func mapReads(b *testing.B, s *replicated.Space) []objectLoad {
	type flat struct {
		Host  string
		Port  int
		Ready bool
	}
	type tagged struct {
		flat
		Tags []string
	}
	newFlat := func(i int) flat { return flat{fmt.Sprint("db", i), 80, true} }
	newTagged := func(i int) tagged { return tagged{newFlat(i), []string{"eu", "ssd"}} }
	rows, nested, hosts := make([]flat, 1400), make([]tagged, 950), map[string]string{} // each has 56 kB in JSON
	for i := range rows {
		rows[i] = newFlat(i)
	}
	for i := range nested {
		nested[i] = newTagged(i)
	}
	for i := range 2550 {
		hosts[fmt.Sprint("/shop/", i)] = fmt.Sprint("db-", i)
	}
	return slices.Concat(
		valueReads(b, s, "flat", newFlat(1)), valueReads(b, s, "slice", newTagged(1)),
		valueReads(b, s, "56kB-rows", rows), valueReads(b, s, "56kB-map", hosts), valueReads(b, s, "56kB-nested", nested),
		[]objectLoad{readAll(b, s, "all-flat", newFlat), readAll(b, s, "all-slice", newTagged)})
}

// valueReads returns a Peek and a lease read of a value.
func valueReads[V any](b *testing.B, s *replicated.Space, name string, value V) []objectLoad {
	ctx := b.Context()
	m, err := replicated.OpenMap[V](ctx, s, name)
	mustRun(b, err)
	mustRun(b, m.Put(ctx, "k", value))
	return []objectLoad{
		{"peek-" + name, 1, func() error { _, err := m.Peek("k"); return err }},
		{"get-" + name, 1, func() error { _, err := m.Get(ctx, "k"); return err }},
	}
}

// readAll returns a read of 100,000 entries. Its first call puts them, so that they do not slow down earlier rows.
func readAll[V any](b *testing.B, s *replicated.Space, name string, value func(int) V) objectLoad {
	ctx := b.Context()
	m, err := replicated.OpenMap[V](ctx, s, name)
	mustRun(b, err)
	fill := sync.OnceValue(func() error {
		for i := range 100_000 {
			if err := m.PutAsync(ctx, strconv.Itoa(i), value(i)); err != nil {
				return err
			}
		}
		return s.Flush(ctx)
	})
	return objectLoad{name, 1, func() error {
		err := fill()
		if err == nil {
			_, err = m.All(ctx)
		}
		return err
	}}
}
