// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testlong"
)

// TestWriteLatency bounds the latency between zones. Each digit of a layout is the zone of a daemon, in ring order.
func TestWriteLatency(t *testing.T) {
	testlong.Test(t, "twelve clusters")
	for _, layout := range []string{"112", "123", "11223", "12312"} {
		for _, trip := range millis(2, 20, 100) {
			synctest.Test(t, func(t *testing.T) {
				names := strings.Fields("a b c d e")[:len(layout)]
				c := Config{Delay: trip / 2}.Start(t, names...)
				for i, from := range names {
					for k, to := range names {
						if i != k && layout[i] == layout[k] {
							c.SetDelay(from, to, 0)
						}
					}
				}
				time.Sleep(30 * time.Second)
				rare := medianWrite(t, c, names, 400*time.Millisecond)
				busy := medianWrite(t, c, names, 0)
				t.Logf("zones %s, round trip %v: rare writes take %v, those of a busy caller %v",
					layout, trip, rare, busy)
				if max(rare, busy) > 4*trip+5*time.Millisecond {
					t.Error("a write takes more than four round trips")
				}
			})
		}
	}
}

// medianWrite returns the median latency of one caller, which uses each daemon in turn and pauses before each write.
func medianWrite(t *testing.T, c *Cluster, daemons []string, pause time.Duration) time.Duration {
	var times []time.Duration
	for _, name := range daemons {
		s := c.Open(name, "zones")
		for i := range time.Duration(15) {
			time.Sleep(pause + pause*i/13) // so that the token is at different places
			began := time.Now()
			if _, err := s.Counter("n").Add(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
			times = append(times, time.Since(began))
		}
		s.Close()
	}
	slices.Sort(times)
	return times[len(times)/2].Round(100 * time.Microsecond)
}
