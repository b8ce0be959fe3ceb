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

// ShortTimers is a daemon's report that its timers are too short for the measured round trips.
type ShortTimers struct {
	Daemon string `json:"daemon"`
	Text   string `json:"text"`
	Advice string `json:"advice"`
}

// String returns the report and its advice in two lines.
func (t *ShortTimers) String() string {
	return line("now at "+t.Daemon+": "+t.Text) + "\n" + line("to do: "+t.Advice)
}

// findShortTimers returns the report of the daemon that needs the longest token timeout; nil if the timers fit. In a
// large cluster it asks only the first targets, because connected daemons measure the same distance.
func findShortTimers(ctx context.Context, r monitor.Reach, targets []monitor.Target) *ShortTimers {
	statuses := make([]api.Status, min(len(targets), api.AtOnce))
	admin.Each(len(statuses), func(i int) {
		limited, cancel := r.Limit(ctx)
		defer cancel()
		statuses[i], _ = targets[i].Client.Status(limited) // the request for events reports silent daemons
	})
	byNeed := func(a, b api.Status) int { return cmp.Compare(a.Host.NeededTimeout, b.Host.NeededTimeout) }
	s := slices.MaxFunc(statuses, byNeed)
	found := s.TimerFindings()
	if len(found) == 0 {
		return nil
	}
	text := fmt.Sprintf("%s of up to %v", found[0].Text, s.LongestRoundTrip())
	return &ShortTimers{Daemon: s.Name, Text: text, Advice: found[0].Next}
}
