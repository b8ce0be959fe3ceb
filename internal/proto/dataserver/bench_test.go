// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"testing"

	"evensong/internal/proto/data"
)

// BenchmarkUpdates measures inputs of 32 updates. The time includes their encoding.
func BenchmarkUpdates(b *testing.B) {
	for _, x := range []struct {
		name         string
		keys, writes int
	}{{"put", 300, 0}, {"keys", 90_000, 0}, {"txn", 300, 10}} {
		b.Run(x.name, func(b *testing.B) {
			w := newPutter(data.Map, x.keys, x.writes)
			for range 3 * x.keys / together {
				w.run()
			}
			for b.Loop() {
				w.run()
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*together*max(x.writes, 1)), "ns/value")
		})
	}
}
