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

// LateFindings reports each daemon that stays out because it answers late.
func (s *Status) LateFindings() (out []Finding) {
	for _, name := range s.Late {
		out = append(out, Finding{Text: name + " " + history.LateText, Next: history.LateAdvice(name)})
	}
	return out
}

// FarFinding describes one of FarNonVoters. The text follows the daemon's name.
func (s *Status) FarFinding(name string) Finding {
	trip := time.Duration(s.RoundTrips[name]).Round(time.Millisecond)
	return Finding{
		Text: fmt.Sprintf("has no vote, but each write waits for it, and a round trip to it takes %v", trip),
		Next: "a member that only reads should be a client: stop that daemon, and connect its programs to a voter",
	}
}

// FarFindings reports each daemon without a vote that sets the latency of all writes.
func (s *Status) FarFindings() (out []Finding) {
	for _, name := range s.FarNonVoters {
		f := s.FarFinding(name)
		f.Text = name + " " + f.Text
		out = append(out, f)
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
	next := r.Sprintf("remove %s at all daemons, so that the timers follow the round trips. Or set only %s, to at "+
		"least %v", strings.Join(settings, " and "), advice.TokenTimeout, h.NeededTimeout)
	return []Finding{{Text: text, Next: next}}
}
