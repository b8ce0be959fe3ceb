// SPDX-License-Identifier: Apache-2.0

package health

import (
	"time"

	"evensong/internal/proto/rtt"
)

// A path has a usual round trip, which is its distance. A path is late while its round trip exceeds what the timers for
// the usual distances tolerate. A longer round trip that stays steady becomes the usual one, because routes change.

const (
	// SteadyTime is how long a longer round trip must stay steady before it counts as distance. It is steady while its
	// mean varies by at most a factor of two.
	SteadyTime = time.Minute
	// maxLateHold bounds how long a path stays late after its last long round trip, so that a queue which drains for a
	// moment changes no ring. A path that was late for a shorter time stays late for only that time.
	maxLateHold = 4 * time.Second
	// fallTime is how long the round trips must be shorter before the allowance falls.
	fallTime = 8 * time.Second
)

// Limits are the round trips against which a Delay judges its path.
type Limits struct {
	Tolerated time.Duration // the timers for the usual distances allow for so much
	Distance  time.Duration // a longer round trip never counts as distance
}

// Delay judges the round trips to one daemon. The zero Delay has no sample.
type Delay struct {
	trip  rtt.Estimator
	usual time.Duration

	allowance time.Duration
	peak      time.Duration // the longest round trip since peakFrom
	peakFrom  time.Duration

	low, high  time.Duration // the extremes of the mean since steadyFrom
	steadyFrom time.Duration

	isLate           bool
	lateFrom, lateAt time.Duration // the first and the last long round trip of a late path
}

// Note records a round trip.
func (d *Delay) Note(now, sample time.Duration, limits Limits) {
	isNew := !d.trip.Confirmed()
	d.trip.Add(now, sample)
	present := d.trip.Present()
	if isNew {
		d.allow(now, present) // the first sample may be an outlier
	}
	d.followPeak(now, present)
	isSteady := d.noteSteadiness(now, d.trip.Mean())
	if (isNew || isSteady) && present <= limits.Distance {
		d.usual = d.allowance
		d.isLate = false
	}
	d.judge(now, present, max(limits.Tolerated, d.usual))
	d.usual = min(d.usual, d.allowance)
}

// allow sets the allowance. Its margin keeps jitter from changing the timers again and again.
func (d *Delay) allow(now, trip time.Duration) {
	d.allowance = trip + trip/8
	d.peak = 0
	d.peakFrom = now
}

// followPeak lets the allowance rise at once, and fall after fallTime.
func (d *Delay) followPeak(now, present time.Duration) {
	d.peak = max(d.peak, present)
	switch {
	case present > d.allowance:
		d.allow(now, present)
	case now-d.peakFrom < fallTime:
	case d.peak < d.allowance*3/4:
		d.allow(now, d.peak)
	default:
		d.peak = 0
		d.peakFrom = now
	}
}

// noteSteadiness reports whether the round trip has been steady for SteadyTime. The next such time then begins.
func (d *Delay) noteSteadiness(now, mean time.Duration) bool {
	d.low = min(d.low, mean)
	d.high = max(d.high, mean)
	varies := d.high > 2*d.low
	if !varies && now-d.steadyFrom < SteadyTime {
		return false
	}
	d.low = mean
	d.high = mean
	d.steadyFrom = now
	return !varies
}

// judge decides whether the path is late.
func (d *Delay) judge(now, present, tolerated time.Duration) {
	switch {
	case present > tolerated:
		if !d.isLate {
			d.lateFrom = now
		}
		d.isLate = true
		d.lateAt = now
	case d.isLate && now-d.lateAt >= min(d.lateAt-d.lateFrom, maxLateHold):
		d.isLate = false
		d.allow(now, present) // the daemon must not bring the timers of its delay into the ring
	}
}

// Trip returns the estimate of the round trip.
func (d *Delay) Trip() rtt.Estimator { return d.trip }

// Usual returns the round trip that counts as the distance of the path.
func (d *Delay) Usual() time.Duration { return d.usual }

// Allowance returns the round trip for which the timers of a ring with this path must allow.
func (d *Delay) Allowance() time.Duration { return d.allowance }

// IsLate reports whether the path is late.
func (d *Delay) IsLate() bool { return d.isLate }
