// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"time"
)

const (
	// flowBytes is the capacity of a stream in each direction. At the limit, its writer waits.
	flowBytes = 4 << 20
	// segmentBytes is the payload of a packet on a narrow link. Other links carry offloadBytes in one event.
	segmentBytes, offloadBytes = 1448, 64 << 10
	// segmentHeaderBytes is the size of the headers of IP and TCP.
	segmentHeaderBytes = 52
	// retransmitTime is the pause after a loss if no acknowledgment is under way.
	retransmitTime = 200 * time.Millisecond
)

// transmit returns how long a segment with so many bytes of payload takes, and whether it arrives.
func (c *Cluster) transmit(from, to *daemon, bytes int) (took time.Duration, arrives bool) {
	if from == to {
		return networkTime / 4, true
	}
	if from.part != to.part || loses(from, to) {
		return 0, false
	}
	return c.travelTime(from, to, bytes+segmentHeaderBytes)
}

// A flow is one direction of a stream. Its congestion control is that of TCP Reno, so it fills the queue of a narrow
// link until that drops a packet. The sender knows of a loss at once, which spares the receiver any reordering. The
// mutex of the cluster guards a flow.
type flow struct {
	from, to *daemon

	data          []byte // written, and not read
	arrived, sent int    // lengths of prefixes of data
	isClosed      bool   // by the writer
	isEndSent     bool
	hasEnded      bool // the end has arrived, after all data

	unacknowledged    int           // bytes
	window, threshold int           // the limit for those, which doubles in each round trip up to the threshold
	calmAt            time.Duration // further losses before this time do not shrink the window
	arrivesAt         time.Duration // of the last segment
	isScheduled       bool          // a call of send
}

func newFlow(from, to *daemon) *flow {
	return &flow{from: from, to: to, window: 10 * segmentBytes, threshold: flowBytes}
}

// schedule lets an event call send, so that only the clock draws the random delays.
func (f *flow) schedule(delay time.Duration) {
	c := f.from.c
	if f.isScheduled || c.stopped {
		return
	}
	f.isScheduled = true
	c.after(delay, func() {
		f.isScheduled = false
		f.send()
	})
}

func (f *flow) maxSegment() int {
	out := &f.from.faults
	isNarrow := out.out.byteTime > 0 || f.to.faults.in.byteTime > 0 || out.uplink != nil
	if isNarrow {
		return segmentBytes
	}
	return offloadBytes
}

// send transmits as many segments as the window allows. An empty segment ends the flow.
func (f *flow) send() {
	c := f.from.c
	for !f.isEndSent && f.unacknowledged < f.window {
		n := min(len(f.data)-f.sent, f.maxSegment())
		if n == 0 && !f.isClosed {
			return
		}
		took, arrives := c.transmit(f.from, f.to, n)
		if !arrives {
			f.lose()
			return
		}
		f.sent += n
		f.unacknowledged += n
		f.isEndSent = n == 0
		f.arrivesAt = max(f.arrivesAt+1, c.now()+took)
		c.after(f.arrivesAt-c.now(), func() { f.arrive(n) })
	}
}

func (f *flow) lose() {
	now := f.from.c.now()
	if now >= f.calmAt {
		f.window = max(f.window/2, 2*segmentBytes)
		f.threshold, f.calmAt = f.window, f.arrivesAt
	}
	if f.unacknowledged == 0 {
		f.schedule(retransmitTime)
	}
}

func (f *flow) arrive(bytes int) {
	c := f.from.c
	f.arrived += bytes
	f.hasEnded = bytes == 0
	c.streams.changed.Broadcast()
	took, arrives := c.transmit(f.to, f.from, 0)
	if !arrives {
		took = retransmitTime
	}
	c.after(took, func() { f.acknowledge(bytes) })
}

func (f *flow) acknowledge(bytes int) {
	f.unacknowledged -= bytes
	if f.window >= f.threshold {
		bytes = max(bytes*segmentBytes/f.window, 1)
	}
	f.window = min(f.window+bytes, flowBytes)
	f.send()
}

// A stream is one end of a connection between two programs. The mutex of the cluster guards it.
type stream struct {
	c             *Cluster
	local, remote string
	in, out       *flow
	reads, writes deadline
}

// Read implements [net.Conn].
func (s *stream) Read(b []byte) (int, error) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	for f := s.in; ; s.c.streams.changed.Wait() {
		switch {
		case s.out.isClosed:
			return 0, net.ErrClosed
		case s.reads.passed():
			return 0, os.ErrDeadlineExceeded
		case f.arrived > 0 || len(b) == 0:
			if len(f.data) == flowBytes {
				s.c.streams.changed.Broadcast()
			}
			n := copy(b, f.data[:f.arrived])
			f.data = f.data[n:]
			f.arrived -= n
			f.sent -= n
			return n, nil
		case f.hasEnded:
			return 0, io.EOF
		case s.c.stopped:
			return 0, errStopped
		}
	}
}

// Write implements [net.Conn].
func (s *stream) Write(b []byte) (written int, err error) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	for f := s.out; ; s.c.streams.changed.Wait() {
		switch {
		case f.isClosed:
			return written, net.ErrClosed
		case s.writes.passed():
			return written, os.ErrDeadlineExceeded
		case s.in.hasEnded:
			return written, syscall.EPIPE
		case s.c.stopped:
			return written, errStopped
		}
		n := min(len(b)-written, flowBytes-len(f.data))
		f.data = append(f.data, b[written:written+n]...)
		written += n
		if n > 0 {
			f.schedule(0)
		}
		if written == len(b) {
			return written, nil
		}
	}
}

// Close implements [net.Conn]. The other end still receives all written bytes.
func (s *stream) Close() error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	s.close()
	return nil
}

func (s *stream) close() {
	s.out.isClosed = true
	s.out.schedule(0)
	s.reads.set(time.Time{}, &s.c.streams.changed)
	s.writes.set(time.Time{}, &s.c.streams.changed)
}

// LocalAddr implements [net.Conn].
func (s *stream) LocalAddr() net.Addr { return addr{"tcp", s.local} }

// RemoteAddr implements [net.Conn].
func (s *stream) RemoteAddr() net.Addr { return addr{"tcp", s.remote} }

// SetDeadline implements [net.Conn].
func (s *stream) SetDeadline(t time.Time) error {
	return errors.Join(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

// SetReadDeadline implements [net.Conn].
func (s *stream) SetReadDeadline(t time.Time) error { return s.setDeadline(&s.reads, t) }

// SetWriteDeadline implements [net.Conn].
func (s *stream) SetWriteDeadline(t time.Time) error { return s.setDeadline(&s.writes, t) }

func (s *stream) setDeadline(d *deadline, t time.Time) error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	if s.out.isClosed {
		return net.ErrClosed
	}
	d.set(t, &s.c.streams.changed)
	return nil
}
