// SPDX-License-Identifier: Apache-2.0

package health

import (
	"slices"
	"testing"
	"time"
)

func TestDelay(t *testing.T) {
	const ms = time.Millisecond
	type phase struct{ trip, length time.Duration }
	near := phase{ms, time.Second}
	swinging := slices.Repeat([]phase{{70 * ms, 5 * time.Second}, {300 * ms, 5 * time.Second}}, 12)
	for _, row := range []struct {
		name   string
		phases []phase
		isLate bool
	}{
		{"distant from the start", []phase{{300 * ms, time.Second}}, false},
		{"too far from the start", []phase{{400 * ms, time.Second}}, true},
		{"two outliers", []phase{near, {time.Second, 400 * ms}}, false},
		{"a tolerated delay", []phase{near, {60 * ms, time.Second}}, false},
		{"a new delay", []phase{near, {200 * ms, 59 * time.Second}}, true},
		{"a changed route", []phase{near, {200 * ms, 63 * time.Second}}, false},
		{"a route that is too long", []phase{near, {400 * ms, time.Hour}}, true},
		{"a delay that swings", append([]phase{near}, swinging...), true},
		{"a queue drains for a moment", []phase{near, {200 * ms, 9 * time.Second}, near}, true},
		{"the delay has ended", []phase{near, {200 * ms, 9 * time.Second}, {ms, 5 * time.Second}}, false},
		{"an old route returns", []phase{{200 * ms, time.Second}, {ms, time.Minute}, {200 * ms, time.Second}}, true},
	} {
		var d Delay
		var now time.Duration
		for _, p := range row.phases {
			for end := now + p.length; now < end; now += 200 * ms {
				d.Note(now, p.trip, false, Limits{Headroom: 65 * ms, Distance: 330 * ms})
			}
		}
		present := d.Trip().Present()
		if d.IsLate() != row.isLate || d.Allowance() < present || (!d.IsLate() && d.Allowance() > 2*present) {
			t.Errorf("%s: late: %v, with an allowance of %v for %v", row.name, d.IsLate(), d.Allowance(), present)
		}
	}
}

// A start can delay the first samples of a local path. One further outlier must not make that path distant.
func TestDistanceNeedsPromptSamples(t *testing.T) {
	const ms = time.Millisecond
	var d Delay
	var now time.Duration
	note := func(sample time.Duration, mayHaveWaited, want bool) {
		t.Helper()
		now += 200 * ms
		d.Note(now, sample, mayHaveWaited, Limits{Headroom: 65 * ms, Distance: 330 * ms})
		if d.IsDistant() != want {
			t.Errorf("at %v: distant is %v, want %v", now, d.IsDistant(), want)
		}
	}
	for range 5 {
		note(40*ms, true, false)
	}
	note(30*ms, false, false)
	note(30*ms, false, false)
	note(30*ms, false, true)
	note(4500*time.Microsecond, false, true)
	note(ms, true, false)
}
