// SPDX-License-Identifier: Apache-2.0

package host

import (
	"slices"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/node"
	"evensong/internal/proto/update"
)

// With its first bytes, a client on a Unix socket can pass a pidfd of its own process. The loop watches it, and tells
// the node when all threads of the process have ended. The kernel closes the sockets of a process before that, so the
// handle outlasts its connection, unless the client has ended its registration. Each handle takes a descriptor, so it
// counts as a client for Config.MaxSessions.

const (
	// mostOrphans bounds the handles without a connection, as does an eighth of Config.MaxSessions. A further one takes
	// the place of the oldest, whose session then ends with its lease.
	mostOrphans = 1024
	// mostStrays bounds the other files that are being closed. At the bound, the kernel drops all passed files.
	mostStrays = 8
)

// A process is the handle of a client's process.
type process struct {
	fd     int
	conn   *client             // nil: its connection has ended
	client update.Registration // that ends with the process; zero: none
}

// processes has the handles that no connection refers to.
type processes struct {
	orphans []*process   // the oldest first
	strays  atomic.Int32 // counts passed files that are no handles, until they are closed
}

// readFirst reads the first bytes of a client on a Unix socket, and takes the file that comes with them.
func (l *epollLoop) readFirst(c *client, buf []byte) (int, error) {
	if l.processes.strays.Load() >= mostStrays {
		c.mayPass = false
		return readNow(c.fd, buf)
	}
	control := make([]byte, unix.CmsgLen(4)) // for one descriptor: the kernel drops all others
	n, size, _, _, err := unix.Recvmsg(c.fd, buf, control, unix.MSG_CMSG_CLOEXEC)
	if err != nil {
		return -1, err
	}
	c.mayPass = false
	messages, _ := unix.ParseSocketControlMessage(control[:size])
	for i := range messages {
		files, _ := unix.ParseUnixRights(&messages[i])
		if len(files) == 1 {
			l.node.HandleProcess(c.id, l.watchProcess(c, files[0]))
		}
	}
	return n, nil
}

// watchProcess keeps a passed file if it is the handle of a process. Otherwise it closes it, and returns the reason.
func (l *epollLoop) watchProcess(c *client, fd int) (refusal string) {
	if !isProcess(fd) {
		l.processes.strays.Add(1)
		go func() { // the close of a socket, or of a file on another host, can take any time
			unix.Close(fd)
			l.processes.strays.Add(-1)
		}()
		return "the release on exit needs Linux 5.4, and the pidfd of a whole process; the program has passed another file"
	}
	p := &process{fd: fd, conn: c}
	isWatched := !l.isFull() && l.watch(fd, target{kind: targetProcess, process: p}, unix.EPOLLIN) == nil
	if !isWatched {
		unix.Close(fd)
		return "the daemon has no capacity to watch the program's process, which counts as a client; raise " +
			advice.MaxClients.For(l.cfg.Reader)
	}
	c.process = p
	l.handles++
	return ""
}

// isProcess reports whether a descriptor is the pidfd of a process. That of a thread would report the thread's end.
func isProcess(fd int) bool {
	// waitid refuses all other files, and needs no right to the process. WNOWAIT leaves a child's status to its parent.
	var info unix.Siginfo
	err := unix.Waitid(unix.P_PIDFD, fd, &info, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil)
	isPidfd := err == nil || err == unix.ECHILD || err == unix.EAGAIN
	if !isPidfd {
		return false
	}
	const pidfdThread = unix.O_EXCL
	flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFL, 0)
	return err == nil && flags&pidfdThread == 0
}

// bindProcess implements shell. It closes the handles that earlier connections have left for the registration.
func (l *epollLoop) bindProcess(b node.Binding) {
	c := l.sessions[b.Session]
	if c == nil || c.process == nil {
		return
	}
	for _, orphan := range slices.Clone(l.processes.orphans) {
		if orphan.client == b.Client {
			l.dropProcess(orphan)
		}
	}
	switch {
	case !b.HasLeft:
		c.process.client = b.Client
	case c.process.client == b.Client:
		c.process.client = 0
	}
}

// orphanProcess keeps the handle of a connection that has ended, if a registration depends on it.
func (l *epollLoop) orphanProcess(c *client) {
	p := c.process
	if p == nil {
		return
	}
	c.process = nil
	p.conn = nil
	if p.client == 0 {
		l.dropProcess(p)
		return
	}
	l.processes.orphans = append(l.processes.orphans, p)
	for len(l.processes.orphans) > min(l.cfg.MaxSessions/8+1, mostOrphans) {
		l.dropProcess(l.processes.orphans[0])
	}
}

// checkProcess ends the connection and the registration of a process that has ended.
func (l *epollLoop) checkProcess(p *process) {
	// The event may be that of an earlier handle with the same descriptor, so ask the kernel again.
	state := []unix.PollFd{{Fd: int32(p.fd), Events: unix.POLLIN}}
	_, err := unix.Poll(state, 0)
	if err != nil || state[0].Revents&unix.POLLIN == 0 {
		return
	}
	l.dropProcess(p)
	if p.conn != nil { // a child may have inherited the connection
		p.conn.process = nil
		l.lost(p.conn)
	}
	if p.client != 0 {
		l.node.HandleExit(l.now, p.client, &l.fx)
		l.perform()
	}
}

// dropProcess closes a handle.
func (l *epollLoop) dropProcess(p *process) {
	l.processes.orphans = slices.DeleteFunc(l.processes.orphans, func(other *process) bool { return other == p })
	l.targets[p.fd] = target{}
	_ = unix.EpollCtl(l.ep, unix.EPOLL_CTL_DEL, p.fd, nil) // a close is not enough while the client has the file
	unix.Close(p.fd)
	l.handles--
}
