// SPDX-License-Identifier: Apache-2.0

package network

import (
	"io"
	"net"
	"os"
	"slices"
	"syscall"
	"time"
)

// A stream is one end of a TCP connection between programs or daemons.
type stream struct {
	Endpoint
	*owner
	id      int // of the connection
	local   port
	in, out *flow
	isReset bool // it sends no further segment, and answers each with a reset

	writesAt, closesAt time.Duration // the earliest times after a pause of the owner
}

// isHeld reports whether a write or a close must wait, given its earliest time.
func (s *stream) isHeld(until time.Duration) bool { return s.isPaused() || s.n.Now() < until }

// soon schedules an action of this end.
func (s *stream) soon(do func()) { s.n.Soon(Turn{s.machine.Index, s.out.to.machine.Index, s.id}, do) }

// transmit sends a packet to the other end.
func (s *stream) transmit(bytes int, arrive func()) {
	s.machine.transmit(s.out.to.machine, bytes, arrive)
}

func (s *stream) sendReset() {
	s.transmit(0, func() {
		s.out.to.isReset = true
		s.out.to.Changed.Broadcast()
	})
}

// Read implements [net.Conn].
func (s *stream) Read(b []byte) (int, error) {
	s.n.Lock()
	defer s.n.Unlock()
	for f := s.in; ; s.Changed.Wait() {
		switch {
		case s.Closed:
			return 0, net.ErrClosed
		case s.Reads.Passed():
			return 0, os.ErrDeadlineExceeded
		case f.arrived > 0 || len(b) == 0:
			if len(f.data) == FlowBytes {
				f.from.Changed.Broadcast()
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
		case s.n.Stopped:
			return 0, ErrStopped
		}
	}
}

// Write implements [net.Conn].
func (s *stream) Write(b []byte) (written int, err error) {
	s.n.Lock()
	defer s.n.Unlock()
	for f := s.out; ; s.Changed.Wait() {
		switch {
		case s.Closed:
			return written, net.ErrClosed
		case s.Writes.Passed():
			return written, os.ErrDeadlineExceeded
		case s.isHeld(s.writesAt):
			continue
		case s.in.hasEnded, s.isReset:
			return written, syscall.EPIPE
		case s.n.Stopped:
			return written, ErrStopped
		}
		n := min(len(b)-written, FlowBytes-len(f.data))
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

// Close implements [net.Conn]. The other end still receives all written bytes, unless the owner resets its
// connections, which discards the bytes that are not under way.
func (s *stream) Close() error {
	s.n.Lock()
	defer s.n.Unlock()
	for s.isHeld(s.closesAt) && !s.Closed {
		s.Changed.Wait()
	}
	s.close()
	return nil
}

func (s *stream) close() {
	if s.Closed {
		return
	}
	s.MarkClosed()
	s.n.open = slices.DeleteFunc(s.n.open, func(o *stream) bool { return o == s })
	if !s.Resets && !s.hasExited {
		s.out.schedule()
	} else if !s.isReset {
		s.isReset = true
		s.soon(s.sendReset)
	}
}

// LocalAddr implements [net.Conn].
func (s *stream) LocalAddr() net.Addr { return s.addrOf(s.local) }

// RemoteAddr implements [net.Conn].
func (s *stream) RemoteAddr() net.Addr { return s.addrOf(s.out.to.local) }
