// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/admin/ping"
	"evensong/internal/server/transport"
)

func TestLateDaemon(t *testing.T) {
	answered := ping.Path{To: "b", Name: "b", Delay: 0.5, Sent: 100, Answered: 100}
	forbidden := ping.Path{To: "b", Sent: 100, Fault: transport.FaultForbidden}
	for name, row := range map[string]struct {
		path               ping.Path
		late, verdict, err string
	}{
		"other daemon":   {answered, "b", "late", "answers late"},
		"this daemon":    {answered, "a", "late", "answers late"},
		"pings time out": {ping.Path{To: "b", Sent: 100, Heard: true}, "b", "late", "answers late"},
		"firewall":       {forbidden, "b", Failure, "cannot reach"},
	} {
		trips := map[string]api.Duration{"b": api.Duration(500 * time.Millisecond)}
		s := &api.Status{Late: []string{row.late}, RoundTrips: trips}
		daemons := []Daemon{{Name: "a", Paths: []ping.Path{row.path}, status: s}, {Name: "b", Error: "not connected"}}
		var out strings.Builder
		err := Write(&out, daemons, Text)
		if err == nil || !strings.Contains(err.Error(), row.err) {
			t.Errorf("%s: got error %v, want %q", name, err, row.err)
		}
		for _, want := range []string{row.verdict + "\n", row.late + ": answers late", "500ms", "fills the link"} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("%s: the report lacks %q:\n%s", name, want, &out)
			}
		}
	}
}
