// SPDX-License-Identifier: Apache-2.0

package dataserver

import "time"

// The timers of a ring follow the measured delay of the network, so the leases that daemons propose differ and
// change. Only the log sets the lease (sessions_length.go). A new epoch may lack a part of that log, so its wait
// (sessions_wait.go) needs a bound for the leases that an estimate can cause.

// MaxEstimatedLease bounds a lease that grows with the network's delay. It outlasts a failure among seven daemons at
// round trips of 300 ms. Daemons assume that absent daemons have the same maximum, so raising it needs new rules.
const MaxEstimatedLease = 20 * time.Second

// EstimatedLease is LeaseFor for a pause of which the network's delay causes a part. Only the rest of the pause can
// raise the lease above MaxEstimatedLease.
func EstimatedLease(pause, delay time.Duration) time.Duration {
	return max(LeaseFor(pause-delay), min(LeaseFor(pause), MaxEstimatedLease))
}

// EarlierLease returns the lease that earlier data may have given. Absent daemons may have measured any delay.
// Connected ones have measured about the present delay, and the result allows for half as much again. margin is the
// further pause that clients of groups may have caused.
func EarlierLease(pause, delay, margin time.Duration, lacksVoters bool) time.Duration {
	if lacksVoters {
		return MaxEstimatedLease
	}
	margin = max(margin, delay/2)
	return EstimatedLease(pause+margin, delay+margin)
}

// setTimers takes the times of an InputStatus or an InputTimers.
func (m *Machine) setTimers(in *Input) {
	m.leases.lengths.set(in.Lease)
	m.leases.shortest = in.Shortest
	m.leases.setDelay(in.Now, in.Delay, m.reported.Commits)
	m.leases.wait.assumed = in.Earlier
}

// setDelay takes Input.Delay. After a rise, a lease can run out before the longer one has committed. So no session ends
// until its owner has had the time to renew it.
func (l *leases) setDelay(now, delay time.Duration, commits bool) {
	l.isSlower = l.isSlower || delay > l.delay
	l.delay = delay
	if l.isSlower && commits {
		l.isSlower = false
		l.grace = max(l.grace, now+min(delay, MaxEstimatedLease))
	}
}
