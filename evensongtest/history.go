// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"fmt"
	"strings"
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
)

// lasting is how long a state of the replicated data must last to enter the history. While the daemons connect, each
// state lasts only for a moment.
const lasting = 20 * time.Millisecond

// groupView begins the notes about views of groups, which a daemon logs only at its debug level.
const groupView = "group view changed"

// record adds a note of the daemon to the history, if it concerns users.
func (d *daemon) record(n *evs.Note) {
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
	d.Net.History.Add(d.Name, b.String())
}

// recordData adds a line when updates of the replicated data begin to take effect or to wait.
func (d *daemon) recordData(s *dataserver.Status) {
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
			d.Net.History.Add(d.Name, text)
		}
	})
}
