// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
)

const (
	// historyLines is the number of events to keep. Older ones are dropped.
	historyLines = 200
	// sameTime is the longest time between equal lines of two daemons that are joined.
	sameTime = 100 * time.Millisecond
)

// lasting is how long a state of the replicated data must last to enter the history. While the daemons connect, each
// state lasts only for a moment.
const lasting = 20 * time.Millisecond

// history has the events of a cluster. A test that fails prints it.
type history struct {
	clock   *clock
	lines   []line
	dropped int
}

type line struct {
	at      time.Duration
	daemons []string // none: the test
	text    string
}

// add adds a line. Daemons that report the same share one.
func (h *history) add(daemon, text string) {
	now := h.clock.now()
	for i := len(h.lines) - 1; i >= 0 && daemon != "" && now-h.lines[i].at < sameTime; i-- {
		if l := &h.lines[i]; l.text == text && len(l.daemons) > 0 && !slices.Contains(l.daemons, daemon) {
			l.daemons = append(l.daemons, daemon)
			slices.Sort(l.daemons)
			return
		}
	}
	if len(h.lines) == historyLines {
		h.lines = h.lines[1:]
		h.dropped++
	}
	l := line{at: now, text: text}
	if daemon != "" {
		l.daemons = []string{daemon}
	}
	h.lines = append(h.lines, l)
}

// groupView begins the notes about views of groups, which a daemon logs only at its debug level.
const groupView = "group view changed"

// note adds a note of a daemon, if it concerns users.
func (h *history) note(d *daemon, n *evs.Note) {
	if n.Level == evs.Debug && n.Text != groupView {
		return
	}
	var b strings.Builder
	b.WriteString(n.Text)
	for _, a := range n.Attrs {
		if a.Key != "ring" {
			fmt.Fprintf(&b, "  %s: %v", a.Key, a.Value)
		}
	}
	h.add(d.name, b.String())
}

// data adds a line when updates of the replicated data begin to take effect or to wait.
func (h *history) data(d *daemon, s *dataserver.Status) {
	text := "updates of replicated data take effect"
	if !s.Commits {
		text = "updates of replicated data wait: " + s.Text
	}
	if text == d.status {
		return
	}
	d.status = text
	d.after(lasting, func() {
		if text == d.status && text != d.recorded {
			d.recorded = text
			h.add(d.name, text)
		}
	})
}

// log prints the history.
func (h *history) log(t testing.TB, seed uint64) {
	var b strings.Builder
	fmt.Fprintf(&b, "what happened in the cluster, with seed %d:\n", seed)
	if h.dropped > 0 {
		fmt.Fprintf(&b, "%12s  %d earlier lines\n", "...", h.dropped)
	}
	for _, l := range h.lines {
		from := "test"
		if len(l.daemons) > 0 {
			from = strings.Join(l.daemons, " ")
		}
		fmt.Fprintf(&b, "%12v  %-8s %s\n", l.at.Round(time.Millisecond), from, l.text)
	}
	t.Log(b.String())
}
