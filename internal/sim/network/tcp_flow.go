// SPDX-License-Identifier: Apache-2.0

package network

import (
	"slices"
	"time"
)

const (
	// FlowBytes is the capacity of a stream in each direction. At the limit, its writer waits.
	FlowBytes = 4 << 20
	// segmentBytes is the payload of a packet on a narrow or lossy link. Other links carry offloadBytes in one event.
	segmentBytes, offloadBytes = 1448, 64 << 10
	// segmentHeaderBytes is the size of the headers of IP and TCP.
	segmentHeaderBytes = 52
	// The retransmission timeout exceeds the round trip by at least minRetransmit, as on a kernel that does not let a
	// daemon shorten it. It doubles up to maxRetransmit.
	minRetransmit, maxRetransmit = 200 * time.Millisecond, 2 * time.Minute
)

// transmit sends a packet of TCP with so many bytes of payload. It calls arrive at the other machine, unless the packet
// is lost.
func (m *Machine) transmit(to *Machine, bytes int, arrive func()) {
	if m == to {
		m.Net.After(LocalTime/4, arrive)
	} else if took, arrives := m.Send(to, bytes+segmentHeaderBytes); arrives {
		m.Net.After(took, arrive)
	}
}

// A segment is a part of a flow. An empty one ends the flow.
type segment struct {
	bytes      int
	hasArrived bool
}

// A transmission is an attempt to deliver a segment.
type transmission struct {
	*segment
	number int
	at     time.Duration
}

// A flow is one direction of a stream. Its congestion control is that of TCP Reno, so it fills the queue of a narrow
// link until that drops a packet. The sender learns of a loss from the acknowledgment of a later segment. Without one,
// it waits for the retransmission timeout, and then sends only probes until one is acknowledged.
type flow struct {
	from, to *stream

	data          []byte     // written, and not read
	arrived, sent int        // lengths of prefixes of data
	undelivered   []*segment // sent, from the first one that has not arrived
	isEndSent     bool
	hasEnded      bool // the end has arrived, after all data
	isScheduled   bool // a call of send

	flight            []transmission // neither acknowledged nor known to be lost
	flightBytes       int
	lost              []*segment // wait for their retransmission
	transmissions     int        // so far
	window, threshold int        // the limit for flightBytes, which doubles in each round trip up to the threshold
	isLimited         bool       // the present data has used at least half of the window, which may therefore grow
	recoveredAt       int        // the loss of a transmission up to this number does not shrink the window again

	trip, deviation time.Duration // smoothed
	timeouts        int           // since the last acknowledgment
	timeoutAt       time.Duration
	timerAt         time.Duration // of the scheduled call of checkTimeout; zero: none
}

func newFlow(from, to *stream, trip time.Duration) *flow {
	return &flow{from: from, to: to, window: 10 * segmentBytes, threshold: FlowBytes, trip: trip, deviation: trip / 2}
}

// schedule lets an event call send.
func (f *flow) schedule() {
	if f.isScheduled {
		return
	}
	f.isScheduled = true
	f.from.soon(func() {
		f.isScheduled = false
		f.send()
	})
}

func (f *flow) maxSegment() int {
	out, in := f.from.machine, f.to.machine
	isNarrow := out.Out.ByteTime > 0 || in.In.ByteTime > 0 || out.Uplink != nil
	if isNarrow || out.Drops != nil || in.Drops != nil {
		return segmentBytes
	}
	return min(max(f.window-f.flightBytes, segmentBytes), offloadBytes)
}

// send transmits as many segments as the window allows.
func (f *flow) send() {
	if len(f.flight) == 0 {
		f.isLimited = false
		f.restartTimeout()
	}
	for !f.from.isReset && f.timeouts == 0 && f.flightBytes < f.window {
		s := f.next()
		if s == nil {
			break
		}
		f.transmit(s)
	}
	f.isLimited = f.isLimited || 2*f.flightBytes >= f.window
	f.armTimer()
}

// next returns a lost segment, or else a new one. It returns nil if there is none.
func (f *flow) next() *segment {
	if len(f.lost) > 0 {
		s := f.lost[0]
		f.lost = f.lost[1:]
		return s
	}
	n := min(len(f.data)-f.sent, f.maxSegment())
	if f.isEndSent || (n == 0 && !f.from.Closed) {
		return nil
	}
	s := &segment{bytes: n}
	f.sent += n
	f.isEndSent = n == 0
	f.undelivered = append(f.undelivered, s)
	return s
}

func (f *flow) transmit(s *segment) {
	f.transmissions++
	t := transmission{s, f.transmissions, f.from.n.Now()}
	f.flight = append(f.flight, t)
	f.flightBytes += s.bytes
	f.from.transmit(s.bytes, func() { f.arrive(t) })
}

// arrive delivers the bytes up to the first missing segment.
func (f *flow) arrive(t transmission) {
	if f.to.isReset {
		f.to.sendReset()
		return
	}
	t.hasArrived = true
	for len(f.undelivered) > 0 && f.undelivered[0].hasArrived {
		f.arrived += f.undelivered[0].bytes
		f.hasEnded = f.undelivered[0].bytes == 0
		f.undelivered = f.undelivered[1:]
		f.to.Changed.Broadcast()
	}
	f.to.transmit(0, func() { f.acknowledge(t) })
}

// acknowledge handles a selective acknowledgment. A link keeps the order, so each earlier transmission has arrived or
// is lost.
func (f *flow) acknowledge(last transmission) {
	for len(f.flight) > 0 && f.flight[0].number <= last.number {
		t := f.flight[0]
		f.flight = f.flight[1:]
		f.flightBytes -= t.bytes
		if t.hasArrived {
			f.grow(t)
		} else {
			f.lose(t)
		}
	}
	trip := f.from.n.Now() - last.at
	f.deviation += ((trip - f.trip).Abs() - f.deviation) / 4
	f.trip += (trip - f.trip) / 8
	f.timeouts = 0
	f.restartTimeout()
	f.send()
}

func (f *flow) grow(t transmission) {
	if !f.isLimited || (t.number <= f.recoveredAt && f.window >= f.threshold) {
		return
	}
	bytes := t.bytes
	if f.window >= f.threshold {
		bytes = max(bytes*segmentBytes/f.window, 1)
	}
	f.window = min(f.window+bytes, FlowBytes)
}

func (f *flow) lose(t transmission) {
	if !slices.Contains(f.lost, t.segment) {
		f.lost = append(f.lost, t.segment)
	}
	if t.number > f.recoveredAt {
		f.threshold = max(f.window/2, 2*segmentBytes)
		f.window, f.recoveredAt = f.threshold, f.transmissions
	}
	if f.timeouts > 0 {
		f.window = segmentBytes
	}
}

func (f *flow) restartTimeout() {
	const enoughDoublings = 10
	timeout := (f.trip + max(4*f.deviation, minRetransmit)) << min(f.timeouts, enoughDoublings)
	f.timeoutAt = f.from.n.Now() + min(timeout, maxRetransmit)
}

// armTimer schedules a call of checkTimeout, unless an earlier one is scheduled.
func (f *flow) armTimer() {
	n, at := f.from.n, f.timeoutAt
	if len(f.flight) == 0 || f.from.isReset || (f.timerAt != 0 && f.timerAt <= at) {
		return
	}
	f.timerAt = at
	n.After(at-n.Now(), func() {
		if f.timerAt == at {
			f.timerAt = 0
			f.checkTimeout()
		}
	})
}

// checkTimeout sends the oldest segment as a probe, if the retransmission timeout has passed.
func (f *flow) checkTimeout() {
	if len(f.flight) > 0 && !f.from.isReset && f.from.n.Now() >= f.timeoutAt {
		f.timeouts++
		f.restartTimeout()
		f.transmit(f.flight[0].segment)
	}
	f.armTimer()
}
