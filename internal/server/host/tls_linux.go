// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bufio"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"evensong/internal/server/tlsgate"

	"evensong/internal/proto/access"
)

// terminal handles TLS for a connection: goroutines with crypto/tls between the client and a pair of sockets. The loop
// has the other one of the pair, as if it were the client itself.
type terminal struct {
	side   *tlsSide
	outer  *net.TCPConn  // to the client
	inner  *net.UnixConn // to the loop
	config *tls.Config   // of the handshake
	tls    *tls.Conn
	input  *batcher // between TLS and inner
	gate   *tlsgate.Conn
	linger time.Duration
	// secured and failed report the result of the handshake to the loop. secured returns when the loop has it; false:
	// the loop has ended.
	secured func(cert access.CertName) bool
	failed  func(why string)
	over    atomic.Bool // the loop has closed its end
}

// A batcher is the socket below TLS. It collects the decrypted input until TLS has to read that socket again. A client
// can send a record for each small message, and the loop would otherwise wake up for each.
type batcher struct {
	net.Conn
	to    io.Writer
	batch *bufio.Writer // nil: no input waits, so that an idle connection has no buffer
}

var batchBuffers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, tlsBytes) }}

// Read implements net.Conn.
func (b *batcher) Read(p []byte) (int, error) {
	if err := b.flush(); err != nil {
		return 0, err
	}
	return b.Conn.Read(p)
}

func (b *batcher) flush() error {
	if b.batch == nil {
		return nil
	}
	err := b.batch.Flush()
	b.batch.Reset(nil)
	batchBuffers.Put(b.batch)
	b.batch = nil
	return err
}

// A batchWriter adds decrypted input to the batch.
type batchWriter struct{ *batcher }

// Write implements io.Writer.
func (w batchWriter) Write(p []byte) (int, error) {
	if w.batch == nil {
		w.batch = batchBuffers.Get().(*bufio.Writer)
		w.batch.Reset(w.to)
	}
	return w.batch.Write(p)
}

// looksLikeTLS checks the first byte of a connection without reading it. Not known: nothing has arrived yet, because a
// wake-up of the kernel is not a guarantee.
func looksLikeTLS(fd int) (yes, known bool) {
	var first [1]byte
	n, _, err := unix.Recvfrom(fd, first[:], unix.MSG_PEEK|unix.MSG_DONTWAIT)
	if err == unix.EAGAIN || err == unix.EINTR {
		return false, false
	}
	return err == nil && n == 1 && first[0] == recordHandshake, true
}

// terminate puts TLS between a connection and its session.
func (l *epollLoop) terminate(c *client, config *tls.Config) {
	t, near, err := l.newTerminal(c, config)
	if err != nil {
		l.log(slog.LevelError, "cannot start TLS with a client. If too many files are open, raise the limit (LimitNOFILE, ulimit -n)", err)
		l.tls.stats.TLSHandshakes.Add(1) // the client has begun it
		l.tls.stats.TLSFailures.Add(1)
		l.m.RefuseTLS(l.now, c.id, err.Error(), &l.fx)
		l.perform()
		return
	}
	id := c.id
	t.secured = func(cert access.CertName) bool {
		told := make(chan struct{})
		if !l.mail.post(func() {
			l.m.HandleTLS(id, cert)
			close(told)
		}) {
			return false
		}
		select {
		case <-told:
			return true
		case <-l.over:
			return false
		}
	}
	t.failed = func(why string) { l.postInput(func(*core) { l.m.RefuseTLS(l.now, id, why, &l.fx) }) }
	old := c.fd
	_ = unix.EpollCtl(l.clientsEP, unix.EPOLL_CTL_DEL, old, nil)
	l.targets[old] = target{}
	unix.Close(old) // the duplicate stays open
	c.fd, c.terminal = near, t
	l.tls.wg.Go(t.run)
}

// newTerminal creates a terminal for c, and returns the loop's end of it, which is watched. It needs two descriptors
// more than a connection without TLS.
func (l *epollLoop) newTerminal(c *client, config *tls.Config) (t *terminal, near int, err error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, -1, os.NewSyscallError("socketpair", err)
	}
	// The socket buffers hide that a client reads slowly, so they are not large.
	for _, fd := range pair {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF, unixBufferBytes)
	}
	far, err := connOf(pair[1])
	unix.Close(pair[1])
	if err != nil {
		unix.Close(pair[0])
		return nil, -1, err
	}
	outer, err := connOf(c.fd)
	if err != nil {
		unix.Close(pair[0])
		far.Close()
		return nil, -1, err
	}
	// Before all other changes, because the system limits the watched descriptors, and can be out of memory.
	if err := l.watch(pair[0], target{kind: targetClient, c: c}, c.interest); err != nil {
		unix.Close(pair[0])
		far.Close()
		outer.Close()
		return nil, -1, err
	}
	t = &terminal{side: l.tls, config: config, outer: outer.(*net.TCPConn), inner: far.(*net.UnixConn)}
	t.linger = lingerTime + l.cfg.Slack
	_ = t.outer.SetKeepAliveConfig(keepalive(l.cfg.ClientTimeout).KeepAliveConfig)
	t.input = &batcher{Conn: t.outer, to: t.inner}
	t.tls, t.gate = l.tls.server(t.input, config)
	return t, pair[0], nil
}

// connOf returns a duplicate of a descriptor, managed by package net.
func connOf(fd int) (net.Conn, error) {
	dup, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("fcntl", err)
	}
	f := os.NewFile(uintptr(dup), "")
	defer f.Close()
	return net.FileConn(f)
}

// run runs a terminal until the end of the connection.
func (t *terminal) run() {
	defer t.inner.Close()
	defer t.outer.Close()
	cert, err := t.side.handshake(t.tls, t.gate)
	if err != nil {
		t.failed(handshakeText(err))
		t.dismiss()
		return
	}
	release := t.side.follow(t.outer, t.config, new(t.tls.ConnectionState()))
	defer release()
	if !t.secured(cert) {
		return
	}
	t.side.stats.TLSConnections.Add(1)
	defer t.side.stats.TLSConnections.Add(-1)
	said := make(chan struct{})
	go func() {
		defer close(said)
		if readErr, _ := pump(batchWriter{t.input}, t.tls); readErr != nil && t.input.flush() == nil {
			_ = t.inner.CloseWrite() // the loop reads the remaining bytes, and then the end
		}
	}()
	readErr, _ := pump(t.tls, t.inner)
	if readErr != nil {
		_ = t.tls.CloseWrite() // the close message of TLS
		_ = t.outer.CloseWrite()
	} else {
		_ = t.inner.CloseRead() // the loop's next write fails
	}
	<-said
}

// dismiss ends a connection after a failed handshake. It discards the client's further bytes, because closing a
// connection with unread bytes could lose the alert with the reason.
func (t *terminal) dismiss() {
	if t.outer.CloseWrite() != nil || t.outer.SetReadDeadline(time.Now().Add(t.linger)) != nil || t.over.Load() {
		return
	}
	_, _ = io.CopyN(io.Discard, t.outer, lingerBytes)
}

// end reports that the loop has closed its end. The client still gets the earlier output, and has some time to read it.
func (t *terminal) end() {
	t.over.Store(true)
	now := time.Now()
	_ = t.outer.SetWriteDeadline(now.Add(t.linger))
	_ = t.outer.SetReadDeadline(now)
}
