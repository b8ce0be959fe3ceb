// SPDX-License-Identifier: Apache-2.0

package evensongtest

import (
	"io"
	"net"
	"os"
	"slices"
	"syscall"
	"time"
)

// A stream is one end of a TCP connection between two programs or two daemons. The mutex of the cluster guards it.
type stream struct {
	endpoint
	*owner
	id      int // of the connection
	local   string
	in, out *flow
	isReset bool // it sends no further segment, and answers each with a reset

	writesAt, closesAt time.Duration // the earliest times after a pause of the owner
}

// isHeld reports whether a write or a close must wait, given its earliest time.
func (s *stream) isHeld(until time.Duration) bool { return s.isPaused() || s.c.now() < until }

// soon schedules an action of this end.
func (s *stream) soon(do func()) { s.c.soon(turn{s.machine.i, s.out.to.machine.i, s.id}, do) }

// transmit sends a packet to the other end.
func (s *stream) transmit(bytes int, arrive func()) {
	s.c.transmit(s.machine, s.out.to.machine, bytes, arrive)
}

func (s *stream) sendReset() {
	s.transmit(0, func() {
		s.out.to.isReset = true
		s.out.to.changed.Broadcast()
	})
}

// Read implements [net.Conn].
func (s *stream) Read(b []byte) (int, error) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	for f := s.in; ; s.changed.Wait() {
		switch {
		case s.closed:
			return 0, net.ErrClosed
		case s.reads.passed():
			return 0, os.ErrDeadlineExceeded
		case f.arrived > 0 || len(b) == 0:
			if len(f.data) == flowBytes {
				f.from.changed.Broadcast()
			}
			n := copy(b, f.data[:f.arrived])
			f.data = f.data[n:]
			f.arrived -= n
			f.sent -= n
			return n, nil
		case f.hasEnded:
			return 0, io.EOF
		case s.isReset:
			return 0, syscall.ECONNRESET
		case s.c.stopped:
			return 0, errStopped
		}
	}
}

// Write implements [net.Conn].
func (s *stream) Write(b []byte) (written int, err error) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	for f := s.out; ; s.changed.Wait() {
		switch {
		case s.closed:
			return written, net.ErrClosed
		case s.writes.passed():
			return written, os.ErrDeadlineExceeded
		case s.isHeld(s.writesAt):
			continue
		case s.in.hasEnded, s.isReset:
			return written, syscall.EPIPE
		case s.c.stopped:
			return written, errStopped
		}
		n := min(len(b)-written, flowBytes-len(f.data))
		f.data = append(f.data, b[written:written+n]...)
		written += n
		if n > 0 {
			f.schedule()
		}
		if written == len(b) {
			return written, nil
		}
	}
}

// Close implements [net.Conn]. The other end still receives all bytes that a program has written. A daemon resets its
// connections, which discards the bytes that are not under way.
func (s *stream) Close() error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	for s.isHeld(s.closesAt) && !s.closed {
		s.changed.Wait()
	}
	s.close()
	return nil
}

func (s *stream) close() {
	if s.closed {
		return
	}
	s.markClosed()
	s.c.streams.open = slices.DeleteFunc(s.c.streams.open, func(o *stream) bool { return o == s })
	if !s.isOfDaemon {
		s.out.schedule()
	} else if !s.isReset {
		s.isReset = true
		s.soon(s.sendReset)
	}
}

// LocalAddr implements [net.Conn].
func (s *stream) LocalAddr() net.Addr { return addr{"tcp", s.local} }

// RemoteAddr implements [net.Conn].
func (s *stream) RemoteAddr() net.Addr { return addr{"tcp", s.out.to.local} }
