// SPDX-License-Identifier: Apache-2.0

package rtt

import (
	"testing"
	"time"
)

func TestEstimator(t *testing.T) {
	const ms = time.Millisecond
	var e Estimator
	var now time.Duration
	for _, row := range []struct {
		name           string
		count          int
		sample         time.Duration
		present, least time.Duration
		isSettled      bool // the mean and the timeout have reached the sample
	}{
		{"no sample", 0, 0, 0, 0, true},
		{"a steady path", 100, 10 * ms, 10 * ms, 10 * ms, true},
		{"outliers", RecentSamples - 1, 90 * ms, 10 * ms, 10 * ms, false},
		{"a longer route", 1, 90 * ms, 90 * ms, 10 * ms, false},
		{"20 s later", 100, 90 * ms, 90 * ms, 90 * ms, true},
		{"a shorter route", 1, 5 * ms, 5 * ms, 5 * ms, false},
	} {
		for range row.count {
			now += 200 * ms
			e.Add(now, row.sample)
		}
		isSettled := max((e.Mean()-row.sample).Abs(), (e.Timeout()-row.sample).Abs()) < ms
		if e.Present() != row.present || e.Least() != row.least || isSettled != row.isSettled {
			t.Errorf("%s: present %v, least %v, mean %v, timeout %v",
				row.name, e.Present(), e.Least(), e.Mean(), e.Timeout())
		}
	}
}
