// SPDX-License-Identifier: Apache-2.0

package sim

import "time"

// A link on TCP loses nothing and keeps its order. Instead it stalls until TCP has repaired a loss, and then delivers
// its datagrams in a burst. The datagrams of other links overtake them meanwhile.

const (
	// leastStall is a repair by a later segment. After mostStall, a daemon resets its stream.
	leastStall, mostStall = time.Millisecond, 2 * time.Second
	// streamPacketBytes is the length of the larger packets that daemons try on TCP.
	streamPacketBytes = 32_384
)

// Counts in the summary.
const (
	stalledLink   = "stalled link"
	heldDatagrams = "datagrams held by stalls"
)

// planBursts plans a number of stalls before end. Half of them begin around one of the other faults.
func (w *World) planBursts(end time.Duration, faults []time.Duration, stalls int) {
	d := w.addDelays()
	d.heldUntil = make([]time.Duration, w.net.n*w.net.n)
	if d.rnd.IntN(3) == 0 {
		d.changeRoutes()
	}
	longest := d.spread(50*time.Millisecond, mostStall)
	for range stalls {
		at := w.now + d.upTo(end-w.now)
		if d.rnd.IntN(2) == 0 {
			at = faults[d.rnd.IntN(len(faults))] + d.upTo(2*w.ring.TokenTimeout) - w.ring.TokenTimeout/5
		}
		length := min(d.spread(leastStall, longest), end-at)
		w.at(at, func() { w.stallLinks(length) })
	}
}

// stallLinks stalls one link, or all links from a host, or all links to it.
func (w *World) stallLinks(length time.Duration) {
	if w.over || length <= 0 {
		return
	}
	d, n := w.net.delays, len(w.hosts)
	w.stats.Faults[stalledLink]++
	d.longest = max(d.longest, 2*d.route+length)
	from := d.rnd.IntN(n)
	to := (from + 1 + d.rnd.IntN(n-1)) % n
	hold := func(from, to int) {
		until := &d.heldUntil[from*w.net.n+to]
		*until = max(*until, w.now+length)
	}
	hold(from, to)
	switch d.rnd.IntN(4) {
	case 0:
		for i := range n {
			hold(from, i)
		}
	case 1:
		for i := range n {
			hold(i, to)
		}
	}
}

// heldFor returns how long a stall holds a datagram that is sent now.
func (w *World) heldFor(from, to int) time.Duration {
	until := w.net.delays.heldUntil
	if until == nil || until[from*w.net.n+to] <= w.now {
		return 0
	}
	w.stats.Steps[heldDatagrams]++
	return until[from*w.net.n+to] - w.now
}
