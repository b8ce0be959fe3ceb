// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/detect"
)

// farMargin is how much longer than the round trips between voters that to a far non-voter is. Zones of one cloud
// region are closer.
const farMargin = 10 * time.Millisecond

// Delays are the measured round trips, and their effect on the timers.
type Delays struct {
	RoundTrips map[string]time.Duration // to the daemons that have answered lately, by name
	Distance   detect.Distance
	Estimates  bool          // the timers follow the round trips
	Needed     time.Duration // the token timeout that the round trips need, if the settings are too short; else zero

	FarNonVoters []string // the members without a vote that set the latency of all writes
}

// NetworkTrip returns the longest round trip to a living daemon, without recent queues and load. It is zero if none is
// known.
func (m *Machine) NetworkTrip(now time.Duration) time.Duration {
	return m.order.Detector().NetworkTrip(now)
}

func (m *Machine) delays(now time.Duration) Delays {
	d := Delays{RoundTrips: map[string]time.Duration{}, Distance: m.order.Detector().Pace().Distance}
	for _, p := range m.Peers(now) {
		if p.RoundTrip > 0 {
			d.RoundTrips[p.Name] = p.RoundTrip
		}
	}
	d.Estimates = m.order.Detector().Estimates()
	d.Needed, _ = m.order.Detector().TimersTooShort()
	d.FarNonVoters = m.farNonVoters()
	return d
}

// farNonVoters returns the members without a vote that are clearly farther away than the connected voters are from each
// other. A daemon measures only its own paths, but no two voters are farther apart than twice its longest path to one.
// So a far daemon cannot name itself. The shortest samples count, because load only lengthens a round trip.
func (m *Machine) farNonVoters() (names []string) {
	conf, detector := m.Configuration(), m.order.Detector()
	if conf == nil {
		return nil
	}
	isVoter := map[string]bool{}
	for _, v := range m.DataVoters() {
		isVoter[v.Name] = true
	}
	hasVoter := isVoter[m.cfg.Me.Name]
	var toVoters time.Duration
	for _, p := range conf.Members {
		if !isVoter[p.Name] || p == m.cfg.Me {
			continue
		}
		trip := detector.RoundTrip(p)
		if !trip.Known() { // it may be as far away
			return nil
		}
		hasVoter, toVoters = true, max(toVoters, trip.Least())
	}
	for _, p := range conf.Members {
		isFar := detector.HasDistantPath(p) && detector.RoundTrip(p).Least() >= 2*toVoters+farMargin
		if hasVoter && isFar && !isVoter[p.Name] {
			names = append(names, p.Name)
		}
	}
	return names
}

// delayText says that a delay keeps this daemon from the voters, so that an operator does not search for a firewall. It
// is empty if no delay does.
func (m *Machine) delayText(now time.Duration) advice.Text {
	if slices.Contains(m.order.Detector().Late(now), m.cfg.Me.Name) {
		return advice.Textf("this daemon answers late, and stays out so that it does not delay the others; use " +
			"another daemon, and check for a full network link or busy goroutines")
	}
	_, areTooShort := m.order.Detector().TimersTooShort()
	isRunning := func(name string) bool { return slices.Contains(m.reach.Running, name) }
	if areTooShort && slices.ContainsFunc(m.neededDaemons(), isRunning) {
		return advice.Textf("too few voters are connected, and the timers are too short for the round trips between "+
			"them; %s", advice.RaiseTimers)
	}
	return advice.Text{}
}
