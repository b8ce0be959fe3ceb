// SPDX-License-Identifier: Apache-2.0

package health

import (
	"cmp"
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
	// backlogTime is the least time between two samples that raise the estimate. Packets that arrive together have
	// waited together, so they are one piece of evidence.
	backlogTime = 10 * time.Millisecond
	// floorTime is how long all samples of a daemon that runs late must be long before they raise the estimate.
	floorTime = 2 * time.Second
	// cpuHeadroom is the part of such a sample that makes no path late: a CPU quota can hold up both ends for 100 ms.
	cpuHeadroom = 200 * time.Millisecond
	// NearRoundTrip is the longest round trip of a local network. A path becomes distant above it, plus Limits.FanOut.
	NearRoundTrip = 5 * time.Millisecond
)

// surelyNear returns the round trip below which a distant path becomes near again, given the threshold for a distance.
func surelyNear(threshold time.Duration) time.Duration { return threshold * 4 / 5 }

// Limits are the round trips against which a Delay judges its path.
type Limits struct {
	Headroom time.Duration // the timers tolerate this much more than the usual round trip
	IsFixed  bool          // the timers do not follow the distance, so they tolerate only Headroom
	Distance time.Duration // a longer round trip never counts as distance
	FanOut   time.Duration // hosts may add this to a round trip, because they send each packet to many daemons
}

// Delay judges the round trips to one daemon. The zero Delay has no sample.
type Delay struct {
	trip      rtt.Estimator
	usual     time.Duration
	sampledAt time.Duration
	longFor   time.Duration // how long all samples have been much longer than the usual round trip

	allowance time.Duration
	peak      time.Duration // the longest round trip since peakFrom
	peakFrom  time.Duration

	low, high  time.Duration // the extremes of the mean since steadyFrom
	steadyFrom time.Duration

	distantSamples int           // samples without a wait for the CPU that have shown a distance since the path was near
	nearAt         time.Duration // see NearAt

	isLate           bool
	lateFrom, lateAt time.Duration // the first and the last long round trip of a late path
}

// Note records a round trip. If it may include a wait for the CPU, it raises the estimate only after floorTime without
// a short sample: such waits vary, and the rules for overload deal with them.
func (d *Delay) Note(now, sample time.Duration, mayHaveWaited bool, limits Limits) {
	d.longFor += min(now-d.sampledAt, floorTime/8) // the silence of a stall does not count
	if sample <= d.usual+limits.Headroom/2 {
		d.longFor = 0
	}
	rises := d.trip.Known() && sample > d.trip.Present()
	if rises && now-d.sampledAt < backlogTime {
		return
	}
	if rises && mayHaveWaited && d.longFor < floorTime {
		sample = d.trip.Present()
	}
	if mayHaveWaited {
		limits.Headroom += cpuHeadroom
	}
	d.sampledAt = now
	isFirst := !d.trip.Known()
	d.add(now, sample, limits)
	if isFirst || !d.MayBeDistant() {
		d.nearAt = now
	}
	switch near := NearRoundTrip + limits.FanOut; {
	case d.floor() < surelyNear(near):
		d.distantSamples = 0
	case d.floor() > near && !mayHaveWaited:
		d.distantSamples = min(d.distantSamples+1, rtt.RecentSamples)
	}
}

// floor returns the round trip without queues. A path that has always been too long for a distance has no usual one.
func (d *Delay) floor() time.Duration { return min(d.trip.Least(), cmp.Or(d.usual, d.trip.Least())) }

// IsDistant reports whether the path leads to another site. Neither a queue nor a wait for the CPU makes it so.
func (d *Delay) IsDistant() bool { return d.distantSamples == rtt.RecentSamples }

// MayBeDistant reports whether no sample shows that the path is near. It ignores Limits.FanOut, because a new epoch
// must wait for the leases that a smaller ring granted with wide timers.
func (d *Delay) MayBeDistant() bool { return !d.trip.Known() || d.floor() >= surelyNear(NearRoundTrip) }

// SampledAt returns the time of the last sample.
func (d *Delay) SampledAt() time.Duration { return d.sampledAt }

// NearAt returns when the path was last near, or had its first sample.
func (d *Delay) NearAt() time.Duration { return d.nearAt }

func (d *Delay) add(now, sample time.Duration, limits Limits) {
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
	tolerated := limits.Headroom
	if !limits.IsFixed {
		tolerated += d.usual
	}
	d.judge(now, present, tolerated)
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

// WasLate reports whether the path was late so recently that other daemons may still find theirs late.
func (d *Delay) WasLate(now time.Duration) bool { return d.lateAt != 0 && now-d.lateAt < 2*maxLateHold }

// Growth returns by how much the round trip exceeds the usual one.
func (d *Delay) Growth() time.Duration { return max(d.trip.Present()-d.usual, 0) }
