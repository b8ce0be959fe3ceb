// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/detect"
)

// Delays are the measured round trips, and their effect on the timers.
type Delays struct {
	RoundTrips map[string]time.Duration // to the daemons that have answered lately, by name
	Distance   detect.Distance
	Estimates  bool          // the timers follow the round trips
	Needed     time.Duration // the token timeout that the round trips need, if the settings are too short; else zero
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
	return d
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
