// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
)

func TestDelaysInStatus(t *testing.T) {
	const ms = api.Duration(time.Millisecond)
	trips := map[string]api.Duration{"b": ms / 2, "c": 60 * ms}
	tooShort := func(setting string) api.HostState {
		return api.HostState{NeededTimeout: 750 * ms, TimerSettings: []string{setting}}
	}
	for want, s := range map[string]api.Status{
		"round trips: c 60.0ms, b 0.5ms":  {RoundTrips: trips},
		"up to 60.0ms; token timeout 1s":  {RoundTrips: trips, Host: api.HostState{TokenTimeout: 1000 * ms}},
		"measured round trips up to 70ms": {Host: api.HostState{TokenTimeout: ms, TimersRoundTrip: 70 * ms}},
		"late: c: answers late":           {Late: []string{"c"}},
		"latency: c: has no vote":         {RoundTrips: trips, FarNonVoters: []string{"c"}},
		"late: c: answers":                {Late: []string{"c"}, Missing: []api.Member{{Name: "c"}}},
		"remove TimerProfile":             {Host: tooShort("TimerProfile")},
		"TokenTimeout, to at least 750ms": {Host: tooShort("FormTimeout")},
		"remove Config.TokenTimeout":      {Host: tooShort("TokenTimeout"), Embedded: true},
	} {
		got := ""
		row := func(key, format string, args ...any) { got += key + ": " + fmt.Sprintf(format, args...) + "\n" }
		writeRoundTrips(row, &s)
		writeDelaySummary(row, &s)
		writeFindings(row, &s, api.Problems(time.Now(), &s), listAll)
		writeHost(row, &s)
		if !strings.Contains(got, want) {
			t.Errorf("the status lacks %q:\n%s", want, got)
		}
	}
}

func TestTimeoutThroughRing(t *testing.T) {
	const ms = time.Millisecond
	for name, row := range map[string]struct{ trip, token, flag, want time.Duration }{
		"local network":     {ms, 250 * ms, 0, time.Second},
		"long TokenTimeout": {ms, time.Minute, 0, time.Second},
		"late daemon":       {500 * ms, 250 * ms, 0, time.Second},
		"distant daemons":   {500 * ms, 3510 * ms, 0, 4 * time.Second},
		"limit of the user": {500 * ms, 3510 * ms, 2 * time.Second, 2 * time.Second},
	} {
		s := &api.Status{Members: make([]api.Member, 3)}
		s.RoundTrips = map[string]api.Duration{"b": api.Duration(row.trip)}
		s.Host.TokenTimeout = api.Duration(row.token)
		if got := NewWatcher(Reach{Timeout: row.flag}).besideTimeout(s, 2); got != row.want {
			t.Errorf("%s: got %v, want %v", name, got, row.want)
		}
	}
}
