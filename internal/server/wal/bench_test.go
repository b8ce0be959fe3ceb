// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"strings"
	"testing"
)

// BenchmarkWrite writes updates of 100 bytes to a disk, one or a thousand with each sync.
func BenchmarkWrite(b *testing.B) {
	for _, c := range []struct {
		name string
		n    int
	}{{"1", 1}, {"1000", 1000}} {
		b.Run(c.name, func(b *testing.B) {
			l, _, err := Open(Folder(b.TempDir()), 7)
			if err != nil {
				b.Fatal(err)
			}
			defer l.Close()
			s := &state{epoch: 1}
			for range c.n {
				s.log = append(s.log, "\x00"+strings.Repeat("x", 100))
			}
			change := s.since(0)
			b.ReportAllocs()
			for b.Loop() {
				if err := l.Write(change); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(c.n*b.N)/b.Elapsed().Seconds(), "updates/s")
		})
	}
}
