// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"math"
	"time"
)

const (
	// flightTime is how long the link may need for a member's updates in flight. A view change waits for them.
	flightTime = time.Second
	// minFlightBytes is the window of a member that has been idle.
	minFlightBytes = 32 << 10
	// maxFlightBytes limits the wait after a link has narrowed. A daemon sends less in a round trip, so it costs
	// no throughput.
	maxFlightBytes = 2 << 20
	// flightShare is the part of the smallest budget that all members together may have in flight.
	flightShare = 4
	// beginnerShare is the part of the threshold that all beginning senders together may have in flight.
	beginnerShare = 4
	// framingBytes is about what the link carries for a message, in addition to its data.
	framingBytes = 64
)

// flight has this member's updates that are admitted and not yet delivered, and measures the link.
type flight struct {
	bytes     int64 // as the queues count them
	linkBytes int64 // on the link
	lastBytes int64 // of the last admitted update
	// The delivered bytes of this member and of all members. They decay, and so equal the delivery of one flightTime.
	own, all  float64
	decayedAt time.Duration
}

// add counts an update, or removes it if n is -1.
func (f *flight) add(dataBytes int, n int64) {
	f.bytes = max(f.bytes+n*cost(dataBytes), 0)
	f.linkBytes = max(f.linkBytes+n*int64(dataBytes+framingBytes), 0)
	if n > 0 {
		f.lastBytes = cost(dataBytes)
	}
}

// clear forgets the updates in flight, but not the measurement.
func (f *flight) clear() { f.bytes, f.linkBytes = 0, 0 }

// restart also narrows the window, because the next view may have other links.
func (f *flight) restart() {
	f.clear()
	kept := min(minFlightBytes/max(f.own, 1), 1)
	f.own, f.all = f.own*kept, f.all*kept
}

func (f *flight) decay(now time.Duration) {
	const step = flightTime / 64 // saves CPU time
	if now-f.decayedAt >= step {
		kept := math.Exp(-float64(now-f.decayedAt) / float64(flightTime))
		f.own, f.all = f.own*kept, f.all*kept
		f.decayedAt = now
	}
}

// ofAll estimates the bytes that all members have in flight, which a sender cannot see. It assumes that this member
// keeps its share of the recent updates, and grants it at least an equal share. A member that begins to send takes
// less, because no other one expects its updates.
func (f *flight) ofAll(members int, threshold int64) int64 {
	if f.own < float64(min(minFlightBytes, threshold/beginnerShare)) {
		return f.bytes * int64(members) * beginnerShare
	}
	return int64(float64(f.bytes) * min(f.all/f.own, float64(members)))
}

// next estimates the next update, so that a large one waits for space. It counts by this member's share of the recent
// updates, because smaller updates of other senders would otherwise always take that space first.
func (f *flight) next() int64 { return int64(float64(f.lastBytes) * (f.own + 1) / (f.all + 1)) }

// isWindowOpen reports whether the link can take another update of this member.
func (m *Machine) isWindowOpen(now time.Duration) bool {
	f := &m.senders.flight
	f.decay(now)
	window := min(max(int64(f.own), minFlightBytes), maxFlightBytes)
	return f.linkBytes < window && f.bytes*int64(len(m.members)) <= m.smallestBudget()/flightShare
}

// noteDelivery measures the link by an update of any member.
func (m *Machine) noteDelivery(now time.Duration, sender string, dataBytes int, fx *Effects) {
	f := &m.senders.flight
	f.decay(now)
	f.all += float64(dataBytes + framingBytes)
	if sender == m.cfg.Private {
		f.own += float64(dataBytes + framingBytes)
		m.Release(dataBytes, fx)
	}
	if m.IsFull() {
		fx.Admit = true // a callback must stop waiting for the link
	}
}

// Release takes back an admitted update, which has been delivered or could not be sent.
func (m *Machine) Release(dataBytes int, fx *Effects) {
	f := &m.senders.flight
	before := f.bytes
	f.add(dataBytes, -1)
	// Wake the senders in steps, because one message at a time would cost throughput.
	if f.bytes == 0 || f.bytes/minFlightBytes != before/minFlightBytes {
		fx.Admit = true
	}
}

// HandleRefusal says that the daemon has refused a message of unknown size, which therefore never comes back.
func (m *Machine) HandleRefusal(fx *Effects) {
	m.senders.flight.clear()
	fx.Admit = true
}
