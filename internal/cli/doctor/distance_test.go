// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"math"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/admin/ping"
)

// onLine returns the daemons a, b, ... at these places. The round trip in milliseconds is their distance.
func onLine(places ...float64) (daemons []Daemon) {
	for i, from := range places {
		d := Daemon{Name: string(rune('a' + i)), status: &api.Status{}}
		d.status.Data.Lease = api.Duration(11 * time.Second)
		for k, to := range places {
			name := string(rune('a' + k))
			if k != i {
				d.Paths = append(d.Paths, ping.Path{To: name, Name: name, Delay: math.Abs(from-to) / 1000})
			}
		}
		daemons = append(daemons, d)
	}
	return daemons
}

func TestDistantDaemons(t *testing.T) {
	starved := onLine(0, 0.1, 50)
	starved[2].status.Host.Starved = true
	slowOnce := onLine(0, 0.1)
	slowOnce[1].Paths[0].Delay = 0.05
	silent := onLine(0, 0.1, 50)[:2]
	silent[0].Paths[1].Name = ""
	silent[1].Paths[1].Name = ""
	for name, row := range map[string]struct {
		daemons       []Daemon
		distant, text string
	}{
		"one region":     {onLine(0, 1, 3), "", ""},
		"third daemon":   {onLine(0, 0.1, 50), "c", "from a, b takes 50ms.|50ms to 100ms|lease of locks is 11s"},
		"first daemon":   {onLine(50, 0, 0.1), "a", "from b, c takes 50ms."},
		"three sites":    {onLine(0, 1, 40, 41, 80), "c, d, e", "from a, b takes 80ms."},
		"before a start": {onLine(0, 0.1, 50)[:1], "c", "from a, b takes 50ms."},
		"overload":       {starved, "", ""},
		"one direction":  {slowOnce, "", ""},
		"no answer":      {silent, "", ""},
	} {
		var got Finding
		for _, f := range JudgeHosts(row.daemons, time.Now(), Text) {
			if strings.Contains(f.Text, "round trip") {
				got = f
			}
		}
		for part := range strings.SplitSeq(row.text, "|") {
			if got.Daemon != row.distant || got.Failure || !strings.Contains(got.Text, part) {
				t.Errorf("%s: got %+v, want %q", name, got, part)
			}
		}
	}
}

func TestFarNonVoterIsOneWarning(t *testing.T) {
	var daemons []Daemon
	for i, name := range []string{"a", "b"} {
		trips := map[string]api.Duration{"reader": api.Duration(time.Duration(160+i) * time.Millisecond)}
		daemons = append(daemons, Daemon{Name: name, status: &api.Status{RoundTrips: trips, FarNonVoters: []string{"reader"}}})
	}
	var out strings.Builder
	err := Write(&out, daemons, Text)
	text := out.String()
	isOnce := strings.Count(text, "reader: has no vote") == 1
	if err != nil || !isOnce || !strings.Contains(text, "takes 160ms") || !strings.Contains(text, "be a client") {
		t.Errorf("error: %v; output:\n%s", err, text)
	}
}
