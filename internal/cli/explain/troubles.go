// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"evensong/internal/admin"
	"evensong/internal/admin/api"
	"evensong/internal/cli/monitor"
)

// A Trouble is a present problem that a daemon reports, and that keeps daemons apart.
type Trouble struct {
	Daemon string `json:"daemon"`
	Text   string `json:"text"`
	Advice string `json:"advice"`
}

// String returns the report and its advice in two lines.
func (t *Trouble) String() string {
	return line("now at "+t.Daemon+": "+t.Text) + "\n" + line("to do: "+t.Advice)
}

// statusesOf asks the targets for their status. In a large cluster it asks only the first ones, because connected
// daemons measure the same distance, and hear the same refused daemons.
func statusesOf(ctx context.Context, r monitor.Reach, targets []monitor.Target) []api.Status {
	statuses := make([]api.Status, min(len(targets), api.AtOnce))
	admin.Each(len(statuses), func(i int) {
		limited, cancel := r.Limit(ctx)
		defer cancel()
		statuses[i], _ = targets[i].Client.Status(limited) // the request for events reports silent daemons
	})
	return statuses
}

// findTooOld returns the first report of daemons that are refused for their release; nil if there is none.
func findTooOld(statuses []api.Status) *Trouble {
	for i := range statuses {
		if found := statuses[i].TooOldFindings(); len(found) > 0 {
			return &Trouble{Daemon: statuses[i].Name, Text: found[0].Text, Advice: found[0].Next}
		}
	}
	return nil
}

// findShortTimers returns the report of the daemon that needs the longest token timeout; nil if the timers fit.
func findShortTimers(statuses []api.Status) *Trouble {
	byNeed := func(a, b api.Status) int { return cmp.Compare(a.Host.NeededTimeout, b.Host.NeededTimeout) }
	s := slices.MaxFunc(statuses, byNeed)
	found := s.TimerFindings()
	if len(found) == 0 {
		return nil
	}
	text := fmt.Sprintf("%s of up to %v", found[0].Text, s.LongestRoundTrip())
	return &Trouble{Daemon: s.Name, Text: text, Advice: found[0].Next}
}
