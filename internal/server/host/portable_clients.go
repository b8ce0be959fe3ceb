// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"evensong/internal/server/listener"
	"evensong/internal/server/streams"
)

const (
	// portableReadBytes is the largest read buffer of a connection. Connections with short input use idleReadBytes. A
	// connection returns to it after idleReads short reads.
	portableReadBytes = 32 << 10
	idleReadBytes     = 1 << 10
	idleReads         = 16
	// spareOuts buffers of writes are kept for reuse.
	spareOuts = 64
	// portableWriteBytes bounds one write, so that its end soon shows how fast the peer reads.
	portableWriteBytes = 64 << 10
	portableSlices     = 256
)

// pclient is one connection.
type pclient struct {
	life
	nc       net.Conn
	securing sync.Mutex    // held by a handshake: only its goroutine may use the connection
	tls      *tls.Conn     // between nc and the session; nil: without TLS. Guarded by securing
	more     chan struct{} // makes the reader continue; capacity for one
	jobs     chan []byte   // bytes to write, nil for our end; capacity for one. Closed at the end
	out      []byte        // the job's memory: a copy, because the machine may change its own meanwhile
	writing  bool          // a job is out
	tell     bool          // call HandleClosed when the writer has finished
}

// acceptAll passes the connections of one listener to the loop.
func (l *portableLoop) acceptAll(ln *listener.Listener) {
	for {
		nc, err := ln.Accept()
		if err == nil {
			if !l.post(event{kind: eventAccepted, nc: nc, local: ln.IsUnix()}) {
				nc.Close()
				return
			}
			continue
		}
		if errors.Is(err, net.ErrClosed) || !l.post(event{kind: eventAcceptError, err: err}) {
			return
		}
		select {
		case <-time.After(acceptPause):
		case <-l.over:
			return
		}
	}
}

// admit makes a new connection a session, or refuses it.
func (l *portableLoop) admit(nc net.Conn, local bool) {
	l.stats.Accepts.Add(1)
	if t, ok := nc.(interface {
		SetKeepAliveConfig(net.KeepAliveConfig) error
	}); ok {
		// Package net sets TCP_NODELAY. A connection works without keepalive, too.
		_ = t.SetKeepAliveConfig(keepalive(l.cfg.ClientTimeout).KeepAliveConfig)
	}
	c := &pclient{nc: nc, more: make(chan struct{}, 1), jobs: make(chan []byte, 1)}
	l.wg.Go(func() { l.readClient(c) })
	l.wg.Go(func() { l.writeClient(c) })
	l.join(c, local, listener.RemoteAddr(nc))
}

// user implements clientLoop.
func (l *portableLoop) user(c *pclient) (uid uint32, ok bool) { return listener.PeerUser(c.nc) }

// refuse implements clientLoop.
func (l *portableLoop) refuse(c *pclient) {
	c.writing = true
	c.jobs <- rejectQuota
}

// breathe implements clientLoop. Other goroutines receive datagrams.
func (l *portableLoop) breathe() error { return nil }

// readClient passes the input of a connection to the loop, one buffer at a time.
func (l *portableLoop) readClient(c *pclient) {
	config := l.tls.config.Load()
	from, secure := l.beginTLS(c, config)
	if secure {
		release := l.tls.follow(c.nc, config, new(c.tls.ConnectionState()))
		defer release()
		l.stats.TLSConnections.Add(1)
		defer l.stats.TLSConnections.Add(-1)
	}
	b := make([]byte, idleReadBytes)
	for small, isFirst := 0, true; ; isFirst = false {
		n, err := from.Read(b)
		if isFirst && n > 0 && b[0] == streams.FirstByte {
			l.mail.post(l.noteStrayDaemon)
		}
		if n > 0 {
			if !l.post(event{kind: eventInput, c: c, b: b[:n]}) {
				return
			}
			if _, ok := <-c.more; !ok {
				return
			}
			if small++; n > idleReadBytes {
				small = 0
			}
			switch {
			case n == len(b) && n < portableReadBytes:
				b = make([]byte, min(4*n, portableReadBytes))
			case small >= idleReads && len(b) > idleReadBytes:
				b = make([]byte, idleReadBytes)
			}
		}
		if err != nil {
			if err == io.EOF {
				err = nil
			}
			l.post(event{kind: eventEnd, c: c, err: err})
			return
		}
	}
}

// beginTLS checks the first byte of a connection over TCP, and runs the handshake if it is TLS. It returns the reader
// for the rest, and whether it uses TLS.
func (l *portableLoop) beginTLS(c *pclient, config *tls.Config) (from io.Reader, secure bool) {
	if config == nil || !listener.RemoteAddr(c.nc).IsValid() {
		return c.nc, false
	}
	var first [1]byte
	n, err := c.nc.Read(first[:])
	if err != nil {
		return failing{err}, false
	}
	rest := io.MultiReader(bytes.NewReader(first[:n]), c.nc)
	if first[0] != recordHandshake {
		return rest, false
	}
	t, g := l.tls.server(begun{c.nc, rest}, config)
	c.securing.Lock()
	cert, err := l.tls.handshake(t, g)
	c.tls = t
	c.securing.Unlock()
	if !l.post(event{kind: eventTLS, c: c, cert: cert, err: err}) {
		return failing{net.ErrClosed}, false
	}
	if _, ok := <-c.more; !ok {
		return failing{net.ErrClosed}, false
	}
	if err != nil {
		return c.nc, false // the loop discards further input
	}
	return t, true
}

// begun is a connection with bytes that were already read.
type begun struct {
	net.Conn
	rest io.Reader
}

// Read implements net.Conn.
func (b begun) Read(p []byte) (int, error) { return b.rest.Read(p) }

// failing is a reader that returns an error.
type failing struct{ err error }

// Read implements io.Reader.
func (f failing) Read([]byte) (int, error) { return 0, f.err }

// writeClient writes the loop's jobs and reports each result.
func (l *portableLoop) writeClient(c *pclient) {
	for job := range c.jobs {
		if job == nil {
			if c.securing.TryLock() { // otherwise TLS has not begun, and has nothing to end
				if c.tls != nil {
					closeWrite(c.tls)
				}
				c.securing.Unlock()
			}
			closeWrite(c.nc) // if it fails, the peer is gone, which the reader reports, too
			continue
		}
		to := c.nc
		c.securing.Lock()
		if c.tls != nil {
			to = c.tls
		}
		c.securing.Unlock()
		n, err := patient{to}.Write(job)
		if !l.post(event{kind: eventWritten, c: c, n: n, err: err}) {
			return
		}
	}
}

// input offers bytes to the machine.
func (l *portableLoop) input(c *pclient, b []byte) {
	l.stats.ClientReads.Add(1)
	switch c.state {
	case clientOpen:
		l.stats.ClientBytesIn.Add(uint64(len(b)))
		used := l.m.HandleInput(l.now, c.id, b, &l.fx)
		if used < len(b) {
			c.rest, c.paused = b[used:], true // the reader waits, so the buffer stays valid
			l.stats.ClientsPaused.Add(1)
		} else {
			c.more <- struct{}{}
		}
		l.perform()
	case clientFlushing, clientDraining:
		if c.drained += len(b); c.drained > lingerBytes {
			l.cut(c)
			return
		}
		c.more <- struct{}{}
	}
}

// resume offers refused input to the machine again.
func (l *portableLoop) resume(c *pclient) {
	if c.state != clientOpen || !c.paused {
		return
	}
	used := l.m.HandleInput(l.now, c.id, c.rest, &l.fx)
	if c.rest = c.rest[used:]; len(c.rest) == 0 {
		l.stopInput(c)
	}
	l.perform()
}

// stopInput drops refused input, and makes the reader continue.
func (l *portableLoop) stopInput(c *pclient) {
	if c.paused {
		c.paused, c.rest = false, nil
		l.stats.ClientsPaused.Add(-1)
		c.more <- struct{}{}
	}
}

// write gives the writer its next job, if it has none and there is output.
func (l *portableLoop) write(c *pclient) {
	if c.state > clientFlushing || c.writing || c.deaf || c.id == 0 {
		return
	}
	l.slices = l.m.Output(c.id, l.slices[:0], portableSlices)
	if len(l.slices) == 0 {
		if c.state == clientFlushing {
			l.shutdown(c)
		}
		return
	}
	if k := len(l.outs); c.out == nil && k > 0 {
		c.out, l.outs[k-1] = l.outs[k-1], nil
		l.outs = l.outs[:k-1]
	}
	c.out = c.out[:0]
	for _, s := range l.slices {
		c.out = append(c.out, s[:min(len(s), portableWriteBytes-len(c.out))]...)
	}
	clear(l.slices)
	c.writing = true
	l.stats.ClientWrites.Add(1)
	l.stats.ClientsBlocked.Add(1)
	c.jobs <- c.out
}

// written handles the end of a job.
func (l *portableLoop) written(c *pclient, n int, err error) {
	c.writing = false
	if c.out != nil {
		if len(l.outs) < spareOuts {
			l.outs = append(l.outs, c.out)
		}
		c.out = nil
	}
	if c.id == 0 { // the answer to a refused connection
		if c.state == clientFlushing {
			l.shutdown(c)
		} else if c.state == clientClosed {
			l.finish(c)
		}
		return
	}
	l.stats.ClientsBlocked.Add(-1)
	l.stats.ClientBytesOut.Add(uint64(n))
	if n > 0 && !c.tell {
		l.m.HandleWritten(l.now, c.id, n, &l.fx)
		l.perform()
	}
	switch {
	case c.state == clientClosed:
		l.finish(c)
	case err != nil && c.state == clientFlushing:
		l.cut(c)
	case err != nil:
		c.deaf = true // the peer's earlier input is still valid; the reader reports its end
	default:
		l.write(c)
	}
}

// lost ends a session whose client went away.
func (l *portableLoop) lost(c *pclient) {
	c.tell = true
	l.close(c)
}

// shutdown closes our side of a connection; see the epoll loop.
func (l *portableLoop) shutdown(c *pclient) {
	c.state = clientDraining
	if c.ended {
		l.close(c)
		return
	}
	c.jobs <- nil // the writer is idle; with TLS the end is a write, which may have to wait
}

// closeWrite closes our side of a connection, if its type supports that.
func closeWrite(c net.Conn) {
	if s, ok := c.(interface{ CloseWrite() error }); ok {
		_ = s.CloseWrite()
	}
}

// cut closes a closing connection. The machine can then release its unread bytes.
func (l *portableLoop) cut(c *pclient) {
	if c.state == clientFlushing {
		l.stats.ClosesCut.Add(1)
		c.tell = c.id != 0
	}
	l.close(c)
}

// close closes a connection. If a write is under way, the rest waits for its result.
func (l *portableLoop) close(c *pclient) {
	if c.state == clientFlushing || c.state == clientDraining {
		l.stats.Closing.Add(-1)
	}
	if c.paused {
		c.paused, c.rest = false, nil
		l.stats.ClientsPaused.Add(-1)
	}
	c.state = clientClosed
	c.nc.Close()
	close(c.more)
	close(c.jobs)
	if !c.writing {
		l.finish(c)
	}
}

// finish removes a connection.
func (l *portableLoop) finish(c *pclient) {
	c.state = clientGone
	l.count--
	if c.id == 0 {
		return
	}
	delete(l.sessions, c.id)
	l.stats.Sessions.Add(-1)
	if c.tell {
		l.m.HandleClosed(l.now, c.id, &l.fx)
		l.perform()
	}
}
