// SPDX-License-Identifier: Apache-2.0

package api

import (
	"slices"
	"strings"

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

// LateFindings reports each daemon that stays out because it answers late.
func (s *Status) LateFindings() (out []Finding) {
	for _, name := range s.Late {
		out = append(out, Finding{Text: name + " " + history.LateText, Next: history.LateAdvice(name)})
	}
	return out
}

// TimerFindings reports timers that are too short for the measured round trips, with the settings that chose them.
func (s *Status) TimerFindings() []Finding {
	h := &s.Host
	if h.NeededTimeout == 0 {
		return nil
	}
	text := "the timers are too short for the measured round trips"
	r := advice.Operator
	if s.Embedded {
		r = advice.Fields
	}
	settings := slices.Clone(h.TimerSettings)
	i := slices.Index(settings, "TokenTimeout")
	if i >= 0 {
		settings[i] = advice.TokenTimeout.For(r)
	}
	first := "upgrade all daemons"
	if len(settings) > 0 {
		first = "remove " + strings.Join(settings, " and ") + " at all daemons"
	}
	next := r.Sprintf("%s, so that the timers follow the round trips. Or set only %s, to at least %v",
		first, advice.TokenTimeout, h.NeededTimeout)
	return []Finding{{Text: text, Next: next}}
}
