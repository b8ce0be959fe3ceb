// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"evensong/internal/server/listener"
	"evensong/internal/server/streams"
	"evensong/internal/shared/inproc"
)

// unixBufferBytes is the size of the socket buffers of clients on Unix sockets, whose default holds only a few large
// messages. A larger one would hide for longer that a client reads: the kernel reports space only when three quarters
// are free. TCP chooses its own sizes.
const unixBufferBytes = 256 << 10

// unsentBytes may wait in the system for a TCP client that does not read, if memory is limited. The system's own bound
// is 4 MB, which counts in a container. The limit also applies to a client with a lease, because its KEPT cannot
// overtake those bytes. Bytes on their way to the client are not limited.
const unsentBytes = 256 << 10

// limitUnsent applies unsentBytes to the TCP socket of a client. The connection also works if the system refuses.
func (c *client) limitUnsent() {
	c.limitsUnsent = true
	c.control(func(fd int) { _ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, unsentBytes) })
}

// control calls f with the descriptor of the client's own socket, also below TLS, unless that is closing.
func (c *client) control(f func(fd int)) {
	if c.terminal == nil {
		f(c.fd)
	} else if raw, err := c.terminal.outer.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { f(int(fd)) })
	}
}

// accept takes the connections that wait at listener i.
func (l *epollLoop) accept(i int) {
	for range acceptsPerTurn {
		if l.acceptAt != 0 || i >= len(l.lnFDs) {
			return
		}
		fd, sa, err := unix.Accept4(l.lnFDs[i], unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC)
		switch err {
		case nil:
			l.stats.Accepts.Add(1)
			l.admit(fd, l.listeners[i].IsUnix(), sockaddr(sa))
		case unix.EAGAIN:
			return
		case unix.EINTR, unix.ECONNABORTED:
		default:
			if !isExhausted(err) {
				l.log(slog.LevelWarn, "cannot accept a client", err)
				l.pauseAccept()
				return
			}
			l.log(slog.LevelError, "cannot accept a client: out of file descriptors or memory. Raise the limit on open files (LimitNOFILE, ulimit -n)", err)
			if !l.refuseWithSpare(i) {
				l.pauseAccept()
				return
			}
		}
		_ = l.breathe()
	}
}

// admit makes a new connection a session, or refuses it.
func (l *epollLoop) admit(fd int, local bool, peer netip.AddrPort) {
	c := &client{fd: fd, interest: unix.EPOLLIN, fresh: !local, local: local, mayPass: local}
	if local {
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_SNDBUF, unixBufferBytes)
	} else {
		// These options only improve speed and cleanup; a connection works without them.
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1)
		_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1)
		if l.cfg.Memory.Limited() {
			c.limitUnsent()
		}
		k := keepalive(l.cfg.ClientTimeout)
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, int(k.Idle/time.Second))
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, int(k.Interval/time.Second))
		_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPCNT, k.Count)
	}
	if err := l.watch(fd, target{kind: targetClient, c: c}, unix.EPOLLIN); err != nil {
		l.log(slog.LevelError, "cannot accept a client", err)
		unix.Close(fd)
		return
	}
	l.join(c, local, peer)
}

// isExhausted reports that the system is out of descriptors or memory for the moment.
func isExhausted(err error) bool {
	return errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) || errors.Is(err, unix.ENOBUFS) ||
		errors.Is(err, unix.ENOMEM)
}

// admitConn implements shell.
func (l *epollLoop) admitConn(nc net.Conn) {
	fd, err := streams.Detach(nc.(*net.TCPConn))
	if err != nil {
		l.log(slog.LevelWarn, "cannot accept a client", err)
		return
	}
	l.stats.Accepts.Add(1)
	// After a reset, the kernel has no address for the descriptor, and a client without one would count as local.
	l.admit(fd, false, listener.RemoteAddr(nc))
}

// admitPipe implements shell.
func (l *epollLoop) admitPipe(p *inproc.Pipe) uint64 {
	return l.joinPipe(&client{fd: -1, local: true}, p)
}

// user implements clientLoop.
func (l *epollLoop) user(c *client) (uid uint32, ok bool) {
	if !c.local {
		return 0, false
	}
	cred, err := unix.GetsockoptUcred(c.fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return 0, false
	}
	return cred.Uid, true
}

// refuse implements clientLoop.
func (l *epollLoop) refuse(c *client) {
	_, _ = unix.SendmsgN(c.fd, rejectQuota, nil, nil, unix.MSG_NOSIGNAL|unix.MSG_DONTWAIT) // one byte always fits
	l.shutdown(c)
	l.drain(c)
}

// sockaddr returns the address of a TCP peer; invalid for others.
func sockaddr(sa unix.Sockaddr) netip.AddrPort {
	switch sa := sa.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(sa.Addr), uint16(sa.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(sa.Addr).Unmap(), uint16(sa.Port))
	}
	return netip.AddrPort{}
}

// openSpare opens the descriptor that refuseWithSpare gives up.
func (l *epollLoop) openSpare() {
	if fd, err := unix.Open("/dev/null", unix.O_RDONLY|unix.O_CLOEXEC, 0); err == nil {
		l.spare = fd
	}
}

// refuseWithSpare refuses one waiting client although the process has no free descriptor. Otherwise the client would
// wait without an answer until others leave. It reports whether that worked.
func (l *epollLoop) refuseWithSpare(i int) bool {
	if l.spare < 0 {
		l.openSpare()
		return false
	}
	unix.Close(l.spare)
	l.spare = -1
	fd, _, err := unix.Accept4(l.lnFDs[i], unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC)
	if err == nil {
		l.stats.Accepts.Add(1)
		l.stats.RejectsFiles.Add(1)
		_, _ = unix.SendmsgN(fd, rejectQuota, nil, nil, unix.MSG_NOSIGNAL|unix.MSG_DONTWAIT)
		_ = unix.Shutdown(fd, unix.SHUT_WR)
		_, _ = unix.Read(fd, l.buf) // unread bytes would turn the close into a reset, which can destroy the answer
		unix.Close(fd)
	}
	l.openSpare()
	return err == nil
}

// pauseAccept lets connections wait in the kernel for a while.
func (l *epollLoop) pauseAccept() {
	l.acceptAt = l.now + acceptPause
	for _, fd := range l.lnFDs {
		l.setInterest(fd, 0)
	}
}

// serve handles epoll's events of a connection, and checks the datagram sockets if it is time.
func (l *epollLoop) serve(c *client, events uint32) error {
	l.ready(c, events)
	return l.breathe()
}

func (l *epollLoop) ready(c *client, events uint32) {
	if events&unix.EPOLLOUT != 0 && c.blocked {
		c.blocked = false
		l.stats.ClientsBlocked.Add(-1)
		l.update(c)
		l.write(c)
	}
	if events&(unix.EPOLLIN|unix.EPOLLHUP|unix.EPOLLERR) == 0 {
		return
	}
	switch c.state {
	case clientOpen:
		if c.paused {
			if events&(unix.EPOLLHUP|unix.EPOLLERR) != 0 && events&unix.EPOLLIN == 0 {
				l.mute(c)
			}
			return
		}
		l.read(c)
	case clientFlushing:
		if events&(unix.EPOLLHUP|unix.EPOLLERR) != 0 {
			l.cut(c)
		}
	case clientDraining:
		l.drain(c)
	case clientGone:
	}
}

// update sets the events that epoll watches on a connection.
func (l *epollLoop) update(c *client) {
	var want uint32
	if c.state == clientOpen && !c.paused || c.state == clientDraining {
		want |= unix.EPOLLIN
	}
	if c.blocked {
		want |= unix.EPOLLOUT
	}
	if c.muted || c.state == clientGone || want == c.interest {
		return
	}
	c.interest = want
	l.setInterest(c.fd, want)
}

// mute removes a connection from the epoll. Its peer is gone, which epoll would report forever, but its input must wait
// until the machine accepts it.
func (l *epollLoop) mute(c *client) {
	if !c.muted {
		c.muted, c.deaf = true, true
		_ = unix.EpollCtl(l.clientsEP, unix.EPOLL_CTL_DEL, c.fd, nil)
	}
}

// read passes the input of a connection to the machine.
func (l *epollLoop) read(c *client) {
	isFirst := c.fresh
	if c.fresh {
		config := l.tls.config.Load()
		yes, known := false, config == nil
		if !known {
			if yes, known = looksLikeTLS(c.fd); !known {
				return
			}
		}
		if c.fresh = false; yes {
			l.terminate(c, config)
			return
		}
	}
	buf := l.buf[:l.readBytes(c)]
	n, err := l.readInput(c, buf)
	l.stats.ClientReads.Add(1)
	switch {
	case err == unix.EAGAIN || err == unix.EINTR:
		return
	case err != nil:
		l.lost(c)
		return
	case n == 0:
		l.end(c)
		return
	}
	l.stats.ClientBytesIn.Add(uint64(n))
	if isFirst && buf[0] == streams.FirstByte {
		l.noteStrayDaemon()
	}
	l.opBytes += n
	l.hasRead(c, n, n == len(buf))
	l.tick() // a latest read must not use a lease that has ended during a pause of this process
	if used := l.m.HandleInput(l.now, c.id, buf[:n], &l.fx); used < n {
		c.rest = append([]byte(nil), buf[used:n]...)
		c.paused = true
		l.restTotal += len(c.rest)
		l.stats.ClientsPaused.Add(1)
		l.update(c)
	}
	l.perform()
}

// readInput reads from the connection of a session.
func (l *epollLoop) readInput(c *client, buf []byte) (int, error) {
	if c.mayPass {
		return l.readFirst(c, buf)
	}
	return readNow(c.fd, buf)
}

// readBytes returns the most bytes of one read of c.
func (l *epollLoop) readBytes(c *client) int {
	// The later of the last two modest clients may be c itself, because a client's first input is always short.
	other := l.modest[0]
	if other.c == c {
		other = l.modest[1]
	}
	switch {
	case l.restTotal > l.restMost:
		return shortReadBytes
	case other.c != nil && l.now-other.at < modestTime:
		return modestReadBytes
	}
	return len(l.buf)
}

// hasRead decides by the size of a read whether c is greedy or modest. A read that filled its buffer does not show how
// much more there is.
func (l *epollLoop) hasRead(c *client, n int, filled bool) {
	switch {
	case n >= modestReadBytes || filled:
		c.greedyTill = l.now + modestTime
	case l.now >= c.greedyTill: // a flooding client is not modest because it was read just before
		if l.modest[0].c != c {
			l.modest[1] = l.modest[0]
		}
		l.modest[0] = lastRead{c, l.now}
	}
}

// resume offers refused input to the machine again.
func (l *epollLoop) resume(c *client) {
	if c.state != clientOpen || !c.paused {
		return
	}
	if len(c.rest) > 0 {
		used := l.m.HandleInput(l.now, c.id, c.rest, &l.fx)
		l.restTotal -= used
		l.opBytes += used
		c.rest = c.rest[used:]
	}
	if len(c.rest) == 0 {
		l.unpause(c)
		l.update(c)
	}
	l.perform()
	if c.muted && !c.paused {
		// Continue to read without epoll, up to the last byte of the peer.
		l.read(c)
		if c.state == clientOpen && !c.paused {
			c.paused = true
			l.stats.ClientsPaused.Add(1)
			l.markResume(c.id)
		}
	}
}

// unpause drops refused input.
func (l *epollLoop) unpause(c *client) {
	if c.paused {
		c.paused = false
		l.restTotal -= len(c.rest)
		c.rest = nil
		l.stats.ClientsPaused.Add(-1)
	}
}

// write writes the machine's output to a connection, as far as the peer accepts it.
func (l *epollLoop) write(c *client) {
	if c.state > clientFlushing || c.blocked || c.deaf {
		return
	}
	if !c.local && !c.limitsUnsent && l.m.Renews(c.id) {
		c.limitUnsent()
	}
	for range writesPerTurn {
		l.slices = l.m.Output(c.id, l.slices[:0], slicesPerWrite)
		if len(l.slices) == 0 {
			if c.state == clientFlushing {
				l.shutdown(c)
			}
			return
		}
		if c.passes {
			l.msg.Control = &l.shared.rights[0]
			l.msg.SetControllen(len(l.shared.rights))
		}
		n, total, err := l.writev(c.fd, l.slices)
		clear(l.slices)
		if c.passes {
			l.msg.Control = nil
			l.msg.SetControllen(0)
			if c.passes = err == unix.EAGAIN; err != 0 && !c.passes {
				continue // the system may forbid passing files: send the same bytes without the page
			}
		}
		if n > 0 {
			l.stats.ClientBytesOut.Add(uint64(n))
			l.opBytes += n
			l.m.HandleWritten(l.now, c.id, n, &l.fx)
			l.performOne()
		}
		switch {
		case err == unix.EAGAIN || err == 0 && n < total:
			c.blocked = true
			l.stats.ClientsBlocked.Add(1)
			l.update(c)
			return
		case err == unix.ENOBUFS || err == unix.ENOMEM:
			// The kernel is short of memory, which is not the peer's fault. And epoll would report at once that the
			// socket is writable.
			l.note(slog.LevelWarn, "the kernel has no memory left to send data to a client; the daemon will try again", slog.String("reason", err.Error()), slog.Duration("retry", memoryPause))
			l.starved = append(l.starved, c.id)
			if l.starvedAt == 0 {
				l.starvedAt = l.now + memoryPause
			}
			return
		case err != 0 && c.state == clientFlushing:
			l.cut(c)
			return
		case err != 0:
			// The peer has stopped reading. Its earlier input is still valid and may still wait, so the session ends
			// only at the end of the input.
			c.deaf = true
			return
		}
	}
	l.markOutput(c.id)
}

// writev writes slices with one call and returns the written bytes and the total. It uses sendmsg instead of writev to
// avoid SIGPIPE, which the program around us may handle.
func (l *epollLoop) writev(fd int, slices [][]byte) (n, total int, err unix.Errno) {
	k := 0
	for _, s := range slices[:min(len(slices), slicesPerWrite)] {
		if len(s) == 0 {
			continue
		}
		l.iovs[k].Base = &s[0]
		l.iovs[k].SetLen(len(s))
		total += len(s)
		k++
	}
	if k == 0 {
		panic("output of no bytes")
	}
	l.msg.Iov = &l.iovs[0]
	l.msg.SetIovlen(k)
	for {
		l.stats.ClientWrites.Add(1)
		r, _, errno := unix.RawSyscall(unix.SYS_SENDMSG, uintptr(fd), uintptr(unsafe.Pointer(&l.msg)), unix.MSG_NOSIGNAL|unix.MSG_DONTWAIT)
		if errno == unix.EINTR {
			continue
		}
		clear(l.iovs[:k]) // drop the references to the machine's buffers
		if errno != 0 {
			return 0, total, errno
		}
		return int(r), total, 0
	}
}

// lost ends the session of a client that has disconnected.
func (l *epollLoop) lost(c *client) {
	id := c.id
	l.forget(c)
	l.m.HandleClosed(l.now, id, &l.fx)
	l.perform()
}

// end handles the end of a client's input. The client may have closed only its sending side, and still read.
func (l *epollLoop) end(c *client) {
	c.ended = true
	l.m.HandleEnd(l.now, c.id, &l.fx)
	l.perform()
	l.beginClose(c)
}

// stopInput implements clientLoop.
func (l *epollLoop) stopInput(c *client) {
	l.unpause(c)
	l.update(c)
}

// shutdown closes our side of a connection. When the peer sees the end, it has all bytes. An immediate close could
// reset the connection and lose the last bytes (client-protocol 2.5).
func (l *epollLoop) shutdown(c *client) {
	if c.ended {
		l.forget(c)
		return
	}
	_ = unix.Shutdown(c.fd, unix.SHUT_WR)
	c.state = clientDraining
	if c.blocked {
		c.blocked = false
		l.stats.ClientsBlocked.Add(-1)
	}
	l.update(c)
}

// drain discards further input, and closes the connection when the peer has closed it or sent enough.
func (l *epollLoop) drain(c *client) {
	for {
		n, err := readNow(c.fd, l.buf)
		if err == unix.EAGAIN || err == unix.EINTR {
			return
		}
		c.drained += max(n, 0)
		if err != nil || n == 0 || c.drained > lingerBytes {
			l.forget(c)
			return
		}
	}
}

// cut closes a closing connection whose peer does not read the last bytes. The machine can then release them.
func (l *epollLoop) cut(c *client) {
	unwritten := c.state == clientFlushing
	id := c.id
	l.forget(c)
	if unwritten {
		l.stats.ClosesCut.Add(1)
		if id != 0 {
			l.m.HandleClosed(l.now, id, &l.fx)
			l.perform()
		}
	}
}

// forget closes the descriptor and removes the loop's state of a connection.
func (l *epollLoop) forget(c *client) {
	l.unpause(c)
	l.orphanProcess(c)
	if c.blocked {
		l.stats.ClientsBlocked.Add(-1)
		c.blocked = false
	}
	if c.state == clientFlushing || c.state == clientDraining {
		l.stats.Closing.Add(-1)
	}
	if c.id != 0 {
		delete(l.sessions, c.id)
		l.stats.Sessions.Add(-1)
	}
	c.state = clientGone
	l.targets[c.fd] = target{}
	if !c.muted {
		_ = unix.EpollCtl(l.clientsEP, unix.EPOLL_CTL_DEL, c.fd, nil)
	}
	unix.Close(c.fd)
	if c.terminal != nil {
		c.terminal.end()
	}
	l.count--
}
