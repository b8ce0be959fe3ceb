// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"evensong/internal/admin/history"
	"evensong/internal/proto/advice"
)

// LongestRoundTrip returns the longest measured round trip to another daemon; zero without a measurement.
func (s *Status) LongestRoundTrip() (longest Duration) {
	for _, trip := range s.RoundTrips {
		longest = max(longest, trip)
	}
	return longest
}

// judgeDelays reports each daemon that stays out because it answers late, and each one without a vote that sets the
// latency of all writes.
func judgeDelays(s *Status) (out []Finding) {
	find := func(f Finding, name string) {
		trip := s.RoundTrips[name]
		if name == s.Name {
			trip = s.LongestRoundTrip()
		}
		if rounded := time.Duration(trip).Round(time.Millisecond); rounded > 0 {
			f.Text += fmt.Sprintf(". A round trip takes %v", rounded)
		}
		f.topic = f.Kind + " " + name
		out = append(out, f.about(name)...)
	}
	for _, name := range s.Late {
		find(KindLate.says("%s", history.LateText).next(history.LateAdvice(name)), name)
	}
	for _, name := range s.FarNonVoters {
		find(KindFar.finding(), name)
	}
	return out
}

// TimerFindings reports timers that are too short for the measured round trips, with the settings that chose them.
func (s *Status) TimerFindings() []Finding {
	h := &s.Host
	if h.NeededTimeout == 0 {
		return nil
	}
	r := advice.Operator
	if s.Embedded {
		r = advice.Fields
	}
	settings := slices.Clone(h.TimerSettings)
	i := slices.Index(settings, "TokenTimeout")
	if i >= 0 {
		settings[i] = advice.TokenTimeout.For(r)
	}
	next := r.Sprintf("remove %s at all daemons, so that the timers follow the round trips. Or set only %s, to at "+
		"least %v", strings.Join(settings, " and "), advice.TokenTimeout, h.NeededTimeout)
	return []Finding{KindShortTimers.finding().next(next)}
}
