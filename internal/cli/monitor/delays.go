// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"evensong/internal/admin/api"
)

// writeRoundTrips prints the round trip to each daemon, the longest first.
func writeRoundTrips(row rowFunc, s *api.Status) {
	names := slices.SortedFunc(maps.Keys(s.RoundTrips), func(a, b string) int {
		return cmp.Or(cmp.Compare(s.RoundTrips[b], s.RoundTrips[a]), cmp.Compare(a, b))
	})
	var trips []string
	for _, name := range names {
		trips = append(trips, name+" "+tripText(s.RoundTrips[name]))
	}
	if len(trips) > 0 {
		row("round trips", "%s", strings.Join(trips, ", "))
	}
}

// writeDelaySummary prints the longest round trip and the token timeout in one line.
func writeDelaySummary(row rowFunc, s *api.Status) {
	if len(s.RoundTrips) > 0 {
		row("round trips", "up to %s; token timeout %v", tripText(s.LongestRoundTrip()), s.Host.TokenTimeout)
	}
}

// timersOrigin says where the timers come from.
func timersOrigin(h *api.HostState) string {
	switch {
	case h.TimersRoundTrip > 0:
		return fmt.Sprintf(", for measured round trips up to %v", h.TimersRoundTrip)
	case h.MeasuredTimers:
		return ", for a local network, as measured"
	case len(h.TimerSettings) > 0:
		return ", with the setting " + strings.Join(h.TimerSettings, " and ")
	}
	return ""
}

func tripText(trip api.Duration) string {
	return fmt.Sprintf("%.1fms", time.Duration(trip).Seconds()*1000)
}
