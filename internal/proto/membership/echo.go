// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/health"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/rtt"
)

// Daemons of evs.Level1 measure round trips with their Joins and probes, so the measurement needs no ring and no packet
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
	stamp   packet.Stamp  // of its last packet
	stampAt time.Duration // when that arrived; zero: it has sent no stamp
	report  delayReport
	isNoted bool // the log says that it is late

	arrivesAt time.Duration // until then it waits as a distant newcomer; zero: it is not a newcomer
	stampDue  time.Duration // until then it waits as a newcomer without a stamp
}

// delayReport is a daemon's report about its own paths. See packet.Timing.
type delayReport struct {
	longest, next    time.Duration
	late             set
	isSlow, noGroups bool
	stretch          uint8
}

// RoundTrip returns the estimate for the path to another daemon. It has no sample for a daemon below level 1.
func (m *Machine) RoundTrip(p evs.ProcID) rtt.Estimator {
	if r := m.byInc[p.Inc]; r != nil {
		return r.delay.Trip()
	}
	return rtt.Estimator{}
}

// NetworkTrip returns the longest round trip to a living daemon, without recent queues and load.
func (m *Machine) NetworkTrip(now time.Duration) (longest time.Duration) {
	for _, s := range m.order {
		if r := m.rows[s]; m.isLiving(now, r) {
			longest = max(longest, r.delay.Trip().Least())
		}
	}
	return longest
}

// timingOf returns the Timing of a packet whose indices refer to slots. The caller adds the late paths.
func (m *Machine) timingOf(now time.Duration, slots []int, isBrief bool) packet.Timing {
	counted := m.counted(now)
	t := packet.Timing{Stalled: m.hasRunLate(now), Slow: m.health.BlamesProgram(), Sent: packet.StampOf(now)}
	t.Chosen = !m.Estimates()
	t.NoGroups, t.Stretch = !m.usesGroups(now), m.timers.toldStretch
	t.Longest, t.Next = m.ownTrips(counted)
	before := m.neighbor(counted, -1) // it reports the path to this daemon as a part of the rotation
	turn := int(m.rows[0].version * briefEchoes % uint64(len(slots)))
	for i, s := range slots {
		r := m.rows[s]
		age := now - r.delay.stampAt
		isUrgent := r == before || r.delay.IsLate() || r.delay.report.late.has(0)
		hasTurn := !isBrief || isUrgent || (i+turn)%len(slots) < briefEchoes
		if hasTurn && r.delay.stampAt != 0 && age <= maxEchoAge {
			t.Echoes = append(t.Echoes, packet.Echo{Proc: uint8(i), Stamp: r.delay.stamp + packet.StampOf(age)})
		}
	}
	return t
}

// takeTiming takes the Timing of a packet that has just come from r.
func (m *Machine) takeTiming(now time.Duration, r *row, t *packet.Timing, slots *slotMap) {
	d := &r.delay
	was := *d
	d.stamp = t.Sent
	d.stampAt = now
	d.report = delayReport{isSlow: t.Slow, noGroups: t.NoGroups, stretch: t.Stretch}
	if !t.Chosen || !m.Estimates() {
		d.report.longest = min(t.Longest, maxRoundTrip)
		d.report.next = min(t.Next, maxRoundTrip)
	}
	if t.Late != nil {
		d.report.late = slots.of(t.Late)
	}
	mine := slices.IndexFunc(t.Echoes, func(e packet.Echo) bool { return slots.list[e.Proc] == 0 })
	if mine >= 0 {
		m.takeSample(now, r, min(t.Echoes[mine].Stamp.Age(now), maxRoundTrip), t.Stalled || m.hasRunLate(now))
	}
	hasRisen := max(d.Allowance(), d.report.longest) > max(m.timers.distance.RoundTrip, nearRoundTrip)
	hasChanged := d.report != was.report || d.Allowance() != was.Allowance()
	changesLate := d.IsLate() != was.IsLate() || d.report.late != was.report.late
	changesBudget := d.IsDistant() != was.IsDistant() || d.report.stretch != was.report.stretch
	changesWait := !was.Trip().Known() && !m.isLarge() // see awaitsSample
	isUrgent := changesLate || changesBudget || changesWait
	if isUrgent || (hasChanged && hasRisen) {
		m.keepPace(now) // other changes can wait for the next tick
	}
}

// takeSample records a round trip to r. The waits of a starved minority lengthen no timer (LIVE-13).
func (m *Machine) takeSample(now time.Duration, r *row, sample time.Duration, mayHaveWaited bool) {
	trip := r.delay.Trip()
	if mayHaveWaited && m.endsAtStarvedMinority(r) && trip.Known() {
		sample = min(sample, trip.Present())
	}
	r.delay.Note(now, sample, mayHaveWaited, m.limitsFor(now, r))
}

// endsAtStarvedMinority reports whether either end of the path to r is starved beside a sound majority.
func (m *Machine) endsAtStarvedMinority(r *row) bool {
	return m.ignored.has(0) || m.ignored.has(r.slot)
}

// hasRunLate reports whether packets may lately have waited for this daemon to run.
func (m *Machine) hasRunLate(now time.Duration) bool {
	return m.health.HasRunLate(m.healthTime(now), m.largeSize())
}
