// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"math/bits"
	"math/rand/v2"
	"time"
)

// Hosts stand at sites, and the routes between sites take time. Each host also has an uplink and a downlink, which can
// be late or have little bandwidth. Any schedule can add these delays with planDelays.

const (
	// The round trips between sites.
	nearestRoute  = 100 * time.Microsecond
	farthestRoute = 300 * time.Millisecond
	// The delay that a fault adds to the round trips of one host.
	leastLateness = 20 * time.Millisecond
	mostLateness  = 2 * time.Second
)

// Counts in the summary.
const (
	lateHost     = "late daemon"
	narrowLink   = "limited bandwidth"
	changedRoute = "changed route"
	queueDrops   = "datagrams dropped by full queues"
)

// delays is the part of the network that takes more time than Quality says.
type delays struct {
	rnd      *rand.Rand
	site     []int         // of each host
	route    time.Duration // one way between two sites
	jitter   time.Duration // of a route
	up, down []link        // of each host
	longest  time.Duration // the longest round trip so far

	heldUntil []time.Duration // the end of each stall, see bursts.go; nil: there are none. [from*n+to]
}

// A link connects a host to the network in one direction. The zero value takes no time.
type link struct {
	delay, jitter time.Duration
	perByte       time.Duration // zero: the bandwidth has no limit
	queue         time.Duration // a datagram that would wait longer is dropped
	busyUntil     time.Duration
	until         time.Duration // the end of the fault
}

// planDelays puts the hosts at a random distance from each other, and plans a number of changes before end. All delays
// end when the cluster has to converge. They have their own random numbers.
func (w *World) planDelays(end time.Duration, changes int) {
	d := w.addDelays()
	if d.rnd.IntN(3) > 0 {
		d.changeRoutes()
	}
	for range changes {
		h := w.hosts[d.rnd.IntN(len(w.hosts))]
		w.at(w.now+d.upTo(end-w.now), func() { w.injectDelay(h) })
	}
}

// addDelays puts all hosts at one site, with links that take no time.
func (w *World) addDelays() *delays {
	n := w.net.n
	w.net.delays = &delays{rnd: w.distances, site: make([]int, n), up: make([]link, n), down: make([]link, n)}
	return w.net.delays
}

// injectDelay changes the routes, or slows the links of a host for a while. It needs planDelays or addDelays.
func (w *World) injectDelay(on *host) {
	if w.over {
		return
	}
	d := w.net.delays
	slow := link{until: w.now + d.spread(200*time.Millisecond, 30*time.Second)}
	lateness := d.spread(leastLateness, mostLateness)
	switch d.rnd.IntN(4) {
	case 0:
		w.stats.Faults[changedRoute]++
		d.changeRoutes()
		return
	case 1:
		w.stats.Faults[narrowLink]++
		slow.perByte = d.spread(80*time.Nanosecond, 40*time.Microsecond) // from 100 Mbit/s to 200 kbit/s
		slow.queue = lateness
	default:
		w.stats.Faults[lateHost]++
		slow.jitter = d.upTo(lateness / 2)
		slow.delay = lateness - slow.jitter
	}
	d.longest = max(d.longest, 2*d.route+lateness)
	switch d.rnd.IntN(3) {
	case 0:
		d.up[on.i] = slow
	case 1:
		d.down[on.i] = slow
	default:
		slow.delay /= 2
		slow.jitter /= 2
		slow.queue /= 2
		d.up[on.i] = slow
		d.down[on.i] = slow
	}
}

// changeRoutes draws the sites and the time between them: one remote host, three sites, or a site for each host.
func (d *delays) changeRoutes() {
	roundTrip := d.spread(nearestRoute, farthestRoute)
	if d.rnd.IntN(2) == 0 { // short routes change no timer
		roundTrip = max(nearestRoute, d.upTo(farthestRoute))
	}
	d.separate(roundTrip)
	switch d.rnd.IntN(3) {
	case 0:
		clear(d.site)
		d.site[d.rnd.IntN(len(d.site))] = 1
	case 1:
		for i := range d.site {
			d.site[i] = d.rnd.IntN(3)
		}
	}
}

// separate gives each host its own site. The round trip between sites includes the jitter.
func (d *delays) separate(roundTrip time.Duration) {
	d.jitter = d.upTo(roundTrip / 10)
	d.route = roundTrip/2 - d.jitter
	d.longest = max(d.longest, roundTrip)
	for i := range d.site {
		d.site[i] = i
	}
}

// endDelays ends all delays. Datagrams under way keep their times, so the effects last as those of a partition do.
func (w *World) endDelays() {
	d := w.net.delays
	if d == nil {
		return
	}
	w.net.mended = w.now
	clear(d.site)
	clear(d.up)
	clear(d.down)
}

// rotation returns the longest rotation for which the daemons' timers may still allow.
func (d *delays) rotation() time.Duration {
	return max(d.longest, min(d.longest, farthestRoute)*time.Duration(len(d.site))/2)
}

// upTo draws a time from [0, most].
func (d *delays) upTo(most time.Duration) time.Duration {
	return time.Duration(d.rnd.Int64N(int64(most) + 1))
}

// spread draws a time from [least, most]. Each doubling is about equally likely.
func (d *delays) spread(least, most time.Duration) time.Duration {
	low := least << d.rnd.IntN(bits.Len64(uint64((most-1)/least)))
	return low + d.upTo(min(low, most-low))
}

// cross returns the time that a datagram needs on a link. It reports false if the link's queue is full.
func (d *delays) cross(l *link, now time.Duration, bytes int) (time.Duration, bool) {
	if now >= l.until {
		return 0, true
	}
	if l.busyUntil > now+l.queue {
		return 0, false
	}
	l.busyUntil = max(l.busyUntil, now) + time.Duration(bytes)*l.perByte
	return l.busyUntil - now + l.delay + d.upTo(l.jitter), true
}

// delayOf returns the additional time of a datagram that is sent now. It reports false if a queue drops the datagram.
func (w *World) delayOf(from, to, bytes int) (time.Duration, bool) {
	d := w.net.delays
	if d == nil || from == to {
		return 0, true
	}
	total := w.heldFor(from, to)
	for _, l := range [...]*link{&d.up[from], &d.down[to]} {
		took, fits := d.cross(l, w.now, bytes)
		if !fits {
			w.net.lost++
			w.stats.Steps[queueDrops]++
			return 0, false
		}
		total += took
	}
	if d.site[from] != d.site[to] {
		total += d.route + d.upTo(d.jitter)
	}
	return total, true
}
