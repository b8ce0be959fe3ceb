// SPDX-License-Identifier: Apache-2.0

package inproc

import (
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// Pipe is the daemon's end of a connection in memory. Only the daemon's loop may use it. No method waits.
type Pipe struct {
	in, out stream // as the daemon sees them
	conn    Conn

	notify   func()
	notified atomic.Bool // notify was called, and the daemon has not called Rearm
	ended    atomic.Bool // the daemon has called Close
}

// NewPipe opens a connection. It calls notify, in any goroutine, when the client has written, has made room after a
// short Write, or has closed the connection. notify must not wait. It is called again only after Rearm.
func NewPipe(notify func()) *Pipe {
	p := &Pipe{notify: notify}
	p.conn.pipe = p
	p.conn.reading.wake = make(chan struct{}, 1)
	p.conn.writing.wake = make(chan struct{}, 1)
	return p
}

// Conn returns the client's end.
func (p *Pipe) Conn() *Conn { return &p.conn }

// Notify calls the function of NewPipe, unless the daemon has not reacted to the last call.
func (p *Pipe) Notify() {
	if !p.notified.Swap(true) {
		p.notify()
	}
}

// Rearm permits the next notification. Call it before reading or writing the pipe.
func (p *Pipe) Rearm() { p.notified.Store(false) }

// IsAbandoned reports whether the client has closed the connection. Afterwards, Input gets no further bytes.
func (p *Pipe) IsAbandoned() bool { return p.conn.closed.Load() }

// Input returns the client's next bytes. It is empty only if there are none. The bytes are valid until Discard.
func (p *Pipe) Input() []byte { return p.in.peek() }

// Discard removes bytes from the input.
func (p *Pipe) Discard(n int) {
	if p.in.discard(n) {
		p.conn.writing.signal()
	}
}

// Write takes as many bytes as fit, and returns their number. full means that some remain.
func (p *Pipe) Write(slices [][]byte) (n int, full bool) {
	for _, b := range slices {
		k := p.out.write(b)
		n += k
		full = k < len(b)
		if full {
			break
		}
	}
	if n > 0 {
		p.conn.reading.signal()
	}
	return n, full
}

// Close ends the connection. The client still reads the bytes that were written.
func (p *Pipe) Close() {
	p.ended.Store(true)
	p.conn.reading.signal()
	p.conn.writing.signal()
}

// Conn is the client's end of a connection in memory. It implements [net.Conn].
type Conn struct {
	pipe             *Pipe
	reading, writing side
	closed           atomic.Bool
}

// side has the state of the client's reads, or of its writes.
type side struct {
	turn sync.Mutex    // held by the one call that may use the stream
	wake chan struct{} // wakes that call; its capacity is one
	late atomic.Bool   // the deadline has passed

	mu    sync.Mutex
	timer *time.Timer // of the deadline; nil: there is none
}

func (s *side) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *side) setDeadline(t time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
	left := time.Until(t)
	s.late.Store(!t.IsZero() && left <= 0)
	if t.IsZero() {
		return
	}
	if left <= 0 {
		s.signal()
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(left, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.timer == timer {
			s.late.Store(true)
			s.signal()
		}
	})
	s.timer = timer
}

// refusal returns the reason why a call cannot continue, or nil.
func (c *Conn) refusal(s *side) error {
	switch {
	case c.closed.Load():
		return net.ErrClosed
	case s.late.Load():
		return os.ErrDeadlineExceeded
	}
	return nil
}

// Read implements [net.Conn].
func (c *Conn) Read(b []byte) (n int, err error) {
	c.reading.turn.Lock()
	defer c.reading.turn.Unlock()
	for {
		if err := c.refusal(&c.reading); err != nil || len(b) == 0 {
			return 0, err
		}
		ended := c.pipe.ended.Load() // first, because the last bytes come before the end
		for range 2 {                // the bytes can wrap around
			k := copy(b[n:], c.pipe.out.peek())
			n += k
			if k > 0 && c.pipe.out.discard(k) {
				c.pipe.Notify()
			}
		}
		switch {
		case n > 0:
			return n, nil
		case ended:
			return 0, io.EOF
		}
		<-c.reading.wake
	}
}

// Write implements [net.Conn]. After the daemon's Close, Write drops the bytes without an error, as a closing socket
// does. So the client still reads why the daemon has refused it.
func (c *Conn) Write(b []byte) (n int, err error) {
	c.writing.turn.Lock()
	defer c.writing.turn.Unlock()
	for {
		if err := c.refusal(&c.writing); err != nil {
			return n, err
		}
		if c.pipe.ended.Load() {
			return len(b), nil
		}
		n += c.write(b[n:])
		if n == len(b) {
			return n, nil
		}
		<-c.writing.wake
	}
}

// WriteNow writes as many bytes as fit without waiting, and returns their number. The next Write reports errors.
func (c *Conn) WriteNow(b []byte) int {
	if !c.writing.turn.TryLock() {
		return 0
	}
	defer c.writing.turn.Unlock()
	if c.refusal(&c.writing) != nil {
		return 0
	}
	return c.write(b)
}

func (c *Conn) write(b []byte) int {
	n := c.pipe.in.write(b)
	if n > 0 {
		c.pipe.Notify()
	}
	return n
}

// Close implements [net.Conn].
func (c *Conn) Close() error {
	if c.closed.Swap(true) {
		return net.ErrClosed
	}
	_ = c.SetDeadline(time.Time{}) // stops the timers
	c.reading.signal()
	c.writing.signal()
	c.pipe.Notify()
	return nil
}

// SetDeadline implements [net.Conn].
func (c *Conn) SetDeadline(t time.Time) error {
	c.reading.setDeadline(t)
	c.writing.setDeadline(t)
	return nil
}

// SetReadDeadline implements [net.Conn].
func (c *Conn) SetReadDeadline(t time.Time) error {
	c.reading.setDeadline(t)
	return nil
}

// SetWriteDeadline implements [net.Conn].
func (c *Conn) SetWriteDeadline(t time.Time) error {
	c.writing.setDeadline(t)
	return nil
}

// LocalAddr implements [net.Conn].
func (c *Conn) LocalAddr() net.Addr { return addr{} }

// RemoteAddr implements [net.Conn].
func (c *Conn) RemoteAddr() net.Addr { return addr{} }

// addr is the address of both ends.
type addr struct{}

func (addr) Network() string { return "memory" }
func (addr) String() string  { return "in-memory" }
