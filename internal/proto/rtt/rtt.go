// SPDX-License-Identifier: Apache-2.0

// Package rtt estimates round-trip times. Each layer that waits for the network gives its samples to an [Estimator],
// and derives its timers from that. A wrong estimate costs time or packets, and never safety.
//
// Source: RFC 6298, section 2.
package rtt

import (
	"slices"
	"time"
)

// RecentSamples is the number of samples that must agree before a longer round trip counts as the present one. A single
// long sample usually comes from a pause of a host.
const RecentSamples = 3

// leastSpan is the minimum time for which the shortest sample is kept. After twice that time, the estimate has
// followed a longer route.
const leastSpan = 10 * time.Second

// An Estimator follows the round-trip time of one path. The zero value has no sample, and all its times are zero.
type Estimator struct {
	samples         int
	mean, deviation time.Duration
	recent          [RecentSamples]time.Duration

	least   [2]time.Duration // the shortest sample of the present span, and of the span before it
	leastAt time.Duration    // when the present span began
}

// Add records a round trip that has ended at now.
func (e *Estimator) Add(now, sample time.Duration) {
	sample = max(sample, 1)
	if e.samples == 0 {
		e.mean = sample
		e.deviation = sample / 2
		e.least = [2]time.Duration{sample, sample}
		e.leastAt = now
	} else {
		e.deviation += ((sample - e.mean).Abs() - e.deviation) / 4
		e.mean += (sample - e.mean) / 8
	}
	if now-e.leastAt >= leastSpan {
		e.least = [2]time.Duration{sample, e.least[0]}
		e.leastAt = now
	}
	e.least[0] = min(e.least[0], sample)
	copy(e.recent[1:], e.recent[:])
	e.recent[0] = sample
	e.samples = min(e.samples+1, RecentSamples)
}

// Known reports whether there is a sample.
func (e Estimator) Known() bool { return e.samples > 0 }

// Confirmed reports whether there are at least RecentSamples samples.
func (e Estimator) Confirmed() bool { return e.samples == RecentSamples }

// Mean returns the smoothed round trip.
func (e Estimator) Mean() time.Duration { return e.mean }

// Timeout returns how long to wait for an answer before a retransmission.
//
// Deviation: RFC 6298 adds four deviations, and not two. Here a needless copy costs one datagram, and a long wait stops
// all members.
func (e Estimator) Timeout() time.Duration { return e.mean + 2*e.deviation }

// Present returns the shortest of the last RecentSamples samples. It follows a change quickly, but ignores an outlier.
func (e Estimator) Present() time.Duration {
	if !e.Known() {
		return 0
	}
	return slices.Min(e.recent[:e.samples])
}

// Least returns the shortest sample of the last 10 to 20 s with samples. Queues and load only lengthen a round trip, so
// this is the delay of the path itself.
func (e Estimator) Least() time.Duration { return min(e.least[0], e.least[1]) }
