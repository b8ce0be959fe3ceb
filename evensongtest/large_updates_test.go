// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/replicated"
)

// Large updates take little more than their time on the link, from a program's first call on. Its lock holds.
func TestLargeUpdatesOnNarrowLinks(t *testing.T) {
	for bits, size := range map[int]int{10e6: 1<<20 - 1000, 100e6: 8 << 20} {
		synctest.Test(t, func(t *testing.T) {
			c := Start(t, "a", "b", "c")
			for _, d := range []string{"a", "b", "c"} {
				c.SetBandwidth(d, bits)
			}
			s := c.Open("a", "files")
			m, err := replicated.OpenMap[string](t.Context(), s, "files")
			if err != nil {
				t.Fatal(err)
			}
			held := keepLock(t, s, "lock")
			time.Sleep(5 * time.Second)
			onLink := time.Duration(2*8*size) * time.Second / time.Duration(bits)
			for i := range 3 {
				began := time.Now()
				err := m.Put(t.Context(), "k", strings.Repeat("x", size))
				took := time.Since(began)
				t.Logf("%d Mbit/s, put %d: %v, of which the link needs %v", bits/1e6, i, took, onLink)
				if err != nil || took > onLink*3/2 || held.Err() != nil {
					t.Fatalf("the put ends with %v, and the lock with %v", err, held.Err())
				}
			}
		})
	}
}
