// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"fmt"
	"strings"
	"testing"
)

// BenchmarkWrite writes updates of 100 bytes to a disk, one or many with each sync, with and without filler.
func BenchmarkWrite(b *testing.B) {
	for _, c := range []struct {
		n    int
		fill bool
	}{{1, false}, {1, true}, {80, false}, {80, true}, {500, false}, {500, true}, {1000, true}} {
		b.Run(fmt.Sprintf("%d/filler=%v", c.n, c.fill), func(b *testing.B) {
			l, _, err := Open(Folder(b.TempDir()), 7)
			if err != nil {
				b.Fatal(err)
			}
			defer l.Close()
			l.SetFilling(c.fill)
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
