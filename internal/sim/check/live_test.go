// SPDX-License-Identifier: Apache-2.0

package check

import (
	"testing"

	"evensong/internal/proto/evs"
)

// us is a microsecond in the times of records.
const us = 1000

func TestFairness(t *testing.T) {
	run := func(gap, latency int64) *History {
		h := &History{}
		for i := range int64(100) {
			at := (i + 1) * gap
			h.Records = append(h.Records,
				evs.Trace{Kind: evs.TraceMulticast, Session: testSession("x@a"), Digest: uint64(i + 1), At: at},
				evs.Trace{Kind: evs.TraceClientMsg, Session: testSession("y@a"), Digest: uint64(i + 1), At: at + latency})
		}
		return h
	}
	others := func(evs.SessionID) bool { return true }
	for _, c := range []struct {
		name         string
		gap, latency int64
		share        float64
		want         int
	}{
		{"the same", 10 * us, 20 * us, 1, 0},
		{"a little slower", 10*us + 500, 39 * us, 1, 0},
		{"starved", 20 * us, 20 * us, 1, 1},
		{"half is fair", 20 * us, 20 * us, 0.5, 0},
		{"delayed", 10 * us, 41 * us, 1, 1},
	} {
		if v := Fairness(run(10*us, 20*us), run(c.gap, c.latency), others, c.share); len(v) != c.want {
			t.Errorf("%s: %v", c.name, v)
		}
	}
	if v := Fairness(&History{}, run(10*us, 20*us), others, 1); len(v) != 1 {
		t.Errorf("nothing to compare: %v", v)
	}
}
