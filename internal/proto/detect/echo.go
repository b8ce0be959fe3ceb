// SPDX-License-Identifier: Apache-2.0

package detect

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/health"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
	"evensong/internal/proto/rtt"
)

// Daemons measure round trips with their Joins and probes, so the measurement needs no ring and no packet
// of its own. Each packet has a stamp of its sender's clock, and echoes the last stamps of the other daemons. The
// clocks need not agree.

const (
	// maxRoundTrip bounds a sample, and so the timers that follow from the samples.
	maxRoundTrip = 5 * time.Second
	// maxEchoAge bounds how long a stamp is echoed, because clocks run at slightly different rates.
	maxEchoAge = 10 * time.Second
	// briefEchoes is the number of daemons that get an echo in turn in a brief packet, beside the predecessor.
	briefEchoes = packet.BriefEchoes - 1
)

// delay has the round trips between another daemon and this one.
type delay struct {
	health.Delay
	stamp    packet.Stamp  // of its last packet
	stampAt  time.Duration // when that arrived; zero: it has sent no stamp
	jumpAt   time.Duration // when the last sample arrived that was far above the estimate
	report   delayReport
	asksWide bool // it announces WideTokenTimeout for the sake of its groups (sites.go)
	isNoted  bool // the log says that it is late

	arrivesAt time.Duration // until then it waits as a distant newcomer; zero: it is not a newcomer
	stampDue  time.Duration // until then it waits as a newcomer without a stamp
}

// delayReport is a daemon's report about its own paths. See packet.Timing.
type delayReport struct {
	longest, next time.Duration
	late          peers.Set
	isSlow        bool
	stretch       uint8
}

// RoundTrip returns the estimate for the path to another daemon.
func (d *Detector) RoundTrip(p evs.ProcID) rtt.Estimator {
	if r := d.table.Lookup(p.Inc); r != nil {
		return d.delays.Of(r).Trip()
	}
	return rtt.Estimator{}
}

// HasDistantPath reports whether the path to another daemon leads to another site. Load does not make it so.
func (d *Detector) HasDistantPath(p evs.ProcID) bool {
	r := d.table.Lookup(p.Inc)
	return r != nil && d.delays.Of(r).IsDistant()
}

// NetworkTrip returns the longest round trip to a living daemon, without recent queues and load.
func (d *Detector) NetworkTrip(now time.Duration) (longest time.Duration) {
	for _, s := range d.table.Order {
		if r := d.table.Rows[s]; d.table.IsLiving(now, r) {
			longest = max(longest, d.delays.Of(r).Trip().Least())
		}
	}
	return longest
}

// timingOf returns the Timing of a packet whose indices refer to slots. The caller adds the late paths.
func (d *Detector) timingOf(now time.Duration, slots []int, isBrief bool) packet.Timing {
	counted := d.counted(now)
	t := packet.Timing{Stalled: d.hasRunLate(now), Slow: d.health.BlamesProgram(), Sent: packet.StampOf(now)}
	t.Chosen = !d.Estimates()
	t.NoGroups, t.Stretch = !d.table.UsesGroups(now), d.timers.toldStretch
	t.Longest, t.Next = d.ownTrips(counted)
	before := d.table.Neighbor(counted, -1) // it reports the path to this daemon as a part of the rotation
	turn := int(d.table.Rows[0].Version * briefEchoes % uint64(len(slots)))
	for i, s := range slots {
		r := d.table.Rows[s]
		path := d.delays.Of(r)
		age := now - path.stampAt
		isUrgent := r == before || path.IsLate() || path.report.late.Has(0)
		hasTurn := !isBrief || isUrgent || (i+turn)%len(slots) < briefEchoes
		if hasTurn && path.stampAt != 0 && age <= maxEchoAge {
			t.Echoes = append(t.Echoes, packet.Echo{Proc: uint8(i), Stamp: path.stamp + packet.StampOf(age)})
		}
	}
	return t
}

// ObserveTiming takes the Timing of a packet that has just come from r. It reports whether the caller must call Update.
func (d *Detector) ObserveTiming(now time.Duration, r *peers.Row, t *packet.Timing, slots *peers.SlotMap) bool {
	path := d.delays.Of(r)
	was := *path
	path.stamp = t.Sent
	path.stampAt = now
	path.report = delayReport{isSlow: t.Slow, stretch: t.Stretch}
	if !t.Chosen || !d.Estimates() {
		path.report.longest = min(t.Longest, maxRoundTrip)
		path.report.next = min(t.Next, maxRoundTrip)
	}
	if t.Late != nil {
		path.report.late = slots.Of(t.Late)
	}
	mine := slices.IndexFunc(t.Echoes, func(e packet.Echo) bool { return slots.List[e.Proc] == 0 })
	if mine >= 0 {
		d.takeSample(now, r, min(t.Echoes[mine].Stamp.Age(now), maxRoundTrip), t.Stalled || d.hasRunLate(now))
	}
	hasRisen := max(path.Allowance(), path.report.longest) > max(d.timers.distance.RoundTrip, nearRoundTrip)
	hasChanged := path.report != was.report || path.Allowance() != was.Allowance() || r.NoGroups != t.NoGroups
	r.NoGroups = t.NoGroups
	changesLate := path.IsLate() != was.IsLate() || path.report.late != was.report.late
	changesBudget := path.IsDistant() != was.IsDistant() || path.report.stretch != was.report.stretch
	changesWait := !was.Trip().Known() && !d.table.IsLarge() // see awaitsSample
	isUrgent := changesLate || changesBudget || changesWait
	return isUrgent || (hasChanged && hasRisen) // other changes can wait for the next tick
}

// takeSample records a round trip to r. The waits of a starved minority lengthen no timer (LIVE-13).
//
// A peer echoes one stamp until it gets the next, so one delayed packet can lengthen many samples. Of the samples far
// above the estimate, only one counts until this daemon has sent a new stamp (LIVE-1).
func (d *Detector) takeSample(now time.Duration, r *peers.Row, sample time.Duration, mayHaveWaited bool) {
	path := d.delays.Of(r)
	trip := path.Trip()
	if mayHaveWaited && d.endsAtStarvedMinority(r) && trip.Known() {
		sample = min(sample, trip.Present())
	}
	if trip.Known() && sample > trip.Present()+d.limits.Headroom/2 {
		if path.jumpAt > d.sentAt {
			return
		}
		path.jumpAt = now
	}
	path.Note(now, sample, mayHaveWaited, d.limitsFor(now, r))
}

// endsAtStarvedMinority reports whether either end of the path to r is starved beside a sound majority.
func (d *Detector) endsAtStarvedMinority(r *peers.Row) bool {
	return d.ignored.Has(0) || d.ignored.Has(r.Slot)
}

// hasRunLate reports whether packets may lately have waited for this daemon to run.
func (d *Detector) hasRunLate(now time.Duration) bool {
	return d.health.HasRunLate(d.healthTime(now), d.largeSize())
}
