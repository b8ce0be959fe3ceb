// SPDX-License-Identifier: Apache-2.0

package main

import (
	"strings"
	"testing"
	"time"
)

func TestLongestSync(t *testing.T) {
	events := []syncEvent{ // as the buffers have them: not in the order of time
		{1, 10, 3, true}, // its call came before the trace
		{1, 10, 44, true}, {1, 11, 57, true}, {1, 10, 55, true}, {2, 20, 99, true},
		{1, 10, 4, false}, {1, 11, 50, false}, {1, 10, 52, false}, {2, 20, 1, false},
	}
	for _, c := range []struct {
		process      int
		warmUp, want time.Duration
	}{{1, 0, 40}, {1, 44, 40}, {1, 45, 7}, {2, 45, 98}, {3, 0, 0}} {
		if got := longestSync(events, []int{c.process}, c.warmUp); got != c.want {
			t.Errorf("process %d after %d: got %d, want %d", c.process, c.warmUp, got, c.want)
		}
	}
}

// TestTablesShowTheLongestSync: a median of the rounds would hide the outlier that the figure must explain.
func TestTablesShowTheLongestSync(t *testing.T) {
	s := &sheet{}
	for _, ms := range []time.Duration{2, 150, 0, 3} {
		c := &cluster{longestSync: ms * time.Millisecond}
		s.add(c.syncFigures(syncTable(throughputTable), "row", "column")...)
	}
	if got := s.Markdown(); !strings.Contains(got, syncPrefix) || !strings.Contains(got, "150") {
		t.Errorf("no sync of 150 ms in\n%s", got)
	}
}
