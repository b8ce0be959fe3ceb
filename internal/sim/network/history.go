// SPDX-License-Identifier: Apache-2.0

package network

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	// historyLines is the number of events to keep. Older ones are dropped.
	historyLines = 200
	// sameTime is the longest time between equal lines of two daemons that are joined.
	sameTime = 100 * time.Millisecond
)

// History has the events of a test. A test that fails prints it.
type History struct {
	clock   *clock
	seed    uint64
	Lines   []Line
	dropped int
	// IsFrozen keeps further lines out, so that those before a violation stay.
	IsFrozen bool
}

// A Line is one event.
type Line struct {
	At      time.Duration
	Daemons []string // none: the test
	Text    string
}

// Add adds a line. Daemons that report the same share one.
func (h *History) Add(daemon, text string) {
	if h.IsFrozen {
		return
	}
	now := h.clock.Now()
	for i := len(h.Lines) - 1; i >= 0 && daemon != "" && now-h.Lines[i].At < sameTime; i-- {
		if l := &h.Lines[i]; l.Text == text && len(l.Daemons) > 0 && !slices.Contains(l.Daemons, daemon) {
			l.Daemons = append(l.Daemons, daemon)
			slices.Sort(l.Daemons)
			return
		}
	}
	if len(h.Lines) == historyLines {
		h.Lines = h.Lines[1:]
		h.dropped++
	}
	l := Line{At: now, Text: text}
	if daemon != "" {
		l.Daemons = []string{daemon}
	}
	h.Lines = append(h.Lines, l)
}

// Log prints the history.
func (h *History) Log(t testing.TB) {
	var b strings.Builder
	fmt.Fprintf(&b, "what happened in the cluster, with seed %d:\n", h.seed)
	if h.dropped > 0 {
		fmt.Fprintf(&b, "%12s  %d earlier lines\n", "...", h.dropped)
	}
	for _, l := range h.Lines {
		from := "test"
		if len(l.Daemons) > 0 {
			from = strings.Join(l.Daemons, " ")
		}
		fmt.Fprintf(&b, "%12v  %-8s %s\n", l.At.Round(time.Millisecond), from, l.Text)
	}
	t.Log(b.String())
}
