// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/admin/history"
	"evensong/internal/cli"
	"evensong/internal/cli/monitor"
	"evensong/internal/testing/testcluster"
)

func TestShortTimers(t *testing.T) {
	const second = api.Duration(time.Second)
	change := []history.Event{{Kind: history.Membership, Ring: "2.1"}}
	for name, row := range map[string]struct {
		events []history.Event
		needed api.Duration
		asJSON bool
	}{
		"text":        {change, 2 * second, false},
		"JSON":        {change, 2 * second, true},
		"no ring yet": {nil, 2 * second, false},
		"timers fit":  {change, 0, false},
	} {
		s := api.Status{Name: "a", RoundTrips: map[string]api.Duration{"b": second / 10}}
		s.Host = api.HostState{NeededTimeout: row.needed, TimerSettings: []string{"TimerProfile"}}
		answers := map[string]any{"/v1/status": s, "/v1/events": history.Page{Daemon: "a", Events: row.events}}
		reach := monitor.Reach{Dir: testcluster.ShortDir(t)}
		serveSocket(t, reach.Dir, "a", func(w http.ResponseWriter, r *http.Request) {
			_ = cli.WriteJSON(w, answers[r.URL.Path])
		})
		var out strings.Builder
		err := Explain(t.Context(), reach, "", row.asJSON, false, &out)
		got := fmt.Sprint(&out, err)
		for _, part := range []string{"too short", "100ms", "remove TimerProfile", "at least 2s"} {
			if strings.Contains(got, part) != (row.needed > 0) {
				t.Errorf("%s: wrong about %q:\n%s", name, part, got)
			}
		}
	}
}
