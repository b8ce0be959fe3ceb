// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"cmp"
	"fmt"
	"slices"

	"evensong/internal/admin/api"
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
