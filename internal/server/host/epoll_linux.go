// SPDX-License-Identifier: Apache-2.0

package host

import (
	"encoding/binary"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/shares"
	"evensong/internal/server/goruntime"
	"evensong/internal/server/listener"
	"evensong/internal/server/streams"
	"evensong/internal/server/transport"
)

const haveEpoll = true

const (
	// eventsPerTurn is how many ready descriptors one turn serves.
	eventsPerTurn = 128
	// batchesPerTurn is how many batches of datagrams the loop reads before it serves clients. After datagramsPerTurn
	// it reads no further batch, because a batch of runs may hold many. In a healthy ring, never more than one window
	// of packets waits.
	batchesPerTurn   = 8
	datagramsPerTurn = 256
	// opsPerBreath is how many operations on clients come between two checks of the datagram sockets, and
	// bytesPerBreath the limit of their bytes. Each takes about ten microseconds or more, while the token may be
	// waiting.
	opsPerBreath   = 8
	bytesPerBreath = 32 << 10
	// timerInterval is the time between two checks of the ring's timers within a turn. A turn with many busy clients
	// can outlast the token timeout, and an idle token stays here until a timer releases it.
	timerInterval = 5 * time.Millisecond
	// modestReadBytes limits one read of a client while modest clients are active, because their messages wait as long
	// as its processing takes (GRP-17). A modest client counts as active for modestTime.
	modestReadBytes = 16 << 10
	modestTime      = 20 * time.Millisecond
	// acceptsPerTurn bounds the connections accepted in a turn.
	acceptsPerTurn = 16
	// slicesPerWrite bounds one write (the kernel's IOV_MAX is 1024), writesPerTurn the number of writes to one client
	// in a turn.
	slicesPerWrite = 256
	writesPerTurn  = 4
)

// epollLoop is one goroutine that waits for datagrams, clients, the clock and other goroutines.
type epollLoop struct {
	clients[*client]
	udp *transport.Batch
	// releaseStreams closes the streams that this loop reads. Nil: there are none.
	releaseStreams func()
	// lastUsed is the highest index of a socket that has received a datagram, so that a cluster on IPv4 never reads the
	// IPv6 socket.
	lastUsed  int
	counted   time.Duration // when the datagrams dropped by the system were last counted
	ep        int
	event     int // eventfd: the mailbox has a function
	spare     int // a reserve descriptor, used to refuse a client when there are none left; or -1
	listeners []*listener.Listener
	lnFDs     []int

	targets   []target      // by descriptor
	acceptAt  time.Duration // not zero: accept no connections until then
	starved   []uint64      // the kernel had no memory for their output
	starvedAt time.Duration // not zero: time of the next attempt to write to them
	modest    [2]lastRead   // the last two modest clients that were read, the later one first
	ops       int           // operations on clients since the last check of datagrams
	opBytes   int           // bytes read from and written to them
	timersAt  time.Duration // when breathe next checks the ring's timers
	restTotal int           // bytes of refused input kept
	restMost  int           // limit from which reads become short
	swept     int           // the next descriptor for sweep
	sweepAt   time.Duration // time of the next sweep
	suspects  []uint64      // see checkSuspects
	shared    *sharedPage   // nil: no program has requested it
	noPage    bool          // this system cannot share such memory
	processes processes

	events       [eventsPerTurn]unix.EpollEvent
	clientsEP    int // the epoll of the clients, which is in ep
	clientEvents [eventsPerTurn]unix.EpollEvent
	gated        bool // clients do not wake the loop: see gate

	crowdedTill time.Duration // see crowdedTime

	greedy  []unix.EpollEvent // events of greedy clients in this turn, which come last
	park    park
	procs   int                       // processors of Go's runtime
	kept    int                       // waits that kept a processor
	yielded time.Duration             // when the runtime's scheduler was last called
	slept   time.Duration             // duration of a typical wait at present
	parked  bool                      // the last wait began while the loop was idle: the watchdog rests
	timeout struct{ sec, nsec int64 } // the kernel's timespec is 64 bits wide on all architectures
	noWait2 bool                      // the kernel has no epoll_pwait2
	buf     []byte
	slices  [][]byte
	iovs    [slicesPerWrite]unix.Iovec
	msg     unix.Msghdr
}

// lastRead is a client with the time of its last read; the client may be gone.
type lastRead struct {
	c  *client
	at time.Duration
}

// target describes a descriptor.
type target struct {
	kind    targetKind
	index   int
	c       *client
	process *process
}

type targetKind uint8

const (
	targetNone targetKind = iota
	targetDatagrams
	targetStreams
	targetMail
	targetTimer
	targetListener
	targetProcess
	targetClient
	targetClients // some of them, in their own epoll
)

// client is one connection.
type client struct {
	life
	terminal   *terminal // the end of the connection with TLS; nil: without TLS
	fresh      bool      // over TCP, and not read yet
	local      bool      // it came over a Unix socket
	fd         int
	interest   uint32        // the events that epoll watches; zero and not watched if muted
	muted      bool          // not in the epoll, which would only repeat that the peer is gone
	blocked    bool          // the peer does not read at present
	greedyTill time.Duration // end of the time as greedy: modestTime after the last read of modestReadBytes or more
	passes     bool          // the next write passes the shared page
	pages      int           // how often it got the page
	mayPass    bool          // it is local, and not read yet: see readFirst
	process    *process      // nil: it has passed no handle

	limitsUnsent bool // see limitUnsent
}

func newEpollLoop(c *core, ls []*listener.Listener) (_ loop, err error) {
	l := &epollLoop{
		clients: newClients[*client](c), procs: goruntime.Processors(),
		ep: -1, clientsEP: -1, event: -1, spare: -1,
		buf: make([]byte, readBufferBytes),
	}
	l.restMost = shares.Unread.Int(c.cfg.Memory.Bytes)
	l.loop = l
	defer func() {
		if err != nil {
			l.release()
		}
	}()
	if !c.cfg.Streams.UsesUDP() {
		l.udp, l.lastUsed = transport.NoSockets(c.cfg.Transport.Bind), -1
	} else if l.udp, err = transport.OpenBatch(c.cfg.Transport); err != nil {
		return nil, err
	}
	for _, ep := range []*int{&l.ep, &l.clientsEP} {
		if *ep, err = unix.EpollCreate1(unix.EPOLL_CLOEXEC); err != nil {
			return nil, os.NewSyscallError("epoll_create1", err)
		}
	}
	if l.park, err = openPark(l); err != nil {
		return nil, err
	}
	if l.event, err = unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK); err != nil {
		return nil, os.NewSyscallError("eventfd", err)
	}
	watched := map[int]target{l.clientsEP: {kind: targetClients}, l.park.timer: {kind: targetTimer}, l.event: {kind: targetMail}}
	for i, fd := range l.udp.FDs() {
		watched[fd] = target{kind: targetDatagrams, index: i}
	}
	for fd, t := range watched {
		if err := l.watch(fd, t, unix.EPOLLIN); err != nil {
			return nil, err
		}
	}
	for _, ln := range ls {
		if err := l.addListener(ln); err != nil {
			return nil, err
		}
	}
	l.openSpare()
	c.stats.Transport = l.udp.Stats()
	return l, nil
}

// pollStreams implements loop.
func (l *epollLoop) pollStreams() error {
	fd, release, err := l.ring.Poll()
	if err != nil {
		return err
	}
	l.releaseStreams = release
	return l.watch(fd, target{kind: targetStreams}, unix.EPOLLIN)
}

// addListener implements shell.
func (l *epollLoop) addListener(ln *listener.Listener) error {
	fd, err := streams.Detach(ln.Listener.(streams.Socket))
	if err != nil {
		return os.NewSyscallError("fcntl", err)
	}
	l.listeners, l.lnFDs = append(l.listeners, ln), append(l.lnFDs, fd)
	return l.watch(fd, target{kind: targetListener, index: len(l.lnFDs) - 1}, unix.EPOLLIN)
}

// closeListenersAt implements shell.
func (l *epollLoop) closeListenersAt(port uint16) {
	listeners, fds := l.listeners, l.lnFDs
	l.listeners, l.lnFDs = nil, nil
	for i, fd := range fds {
		if isAtPort(listeners[i], port) {
			_ = unix.Shutdown(fd, unix.SHUT_RD) // frees the port, even if a child process still has the descriptor
			_ = unix.EpollCtl(l.ep, unix.EPOLL_CTL_DEL, fd, nil)
			_ = unix.Close(fd)
			l.targets[fd] = target{}
			continue
		}
		l.targets[fd].index = len(l.lnFDs)
		l.listeners, l.lnFDs = append(l.listeners, listeners[i]), append(l.lnFDs, fd)
	}
}

// release implements loop.
func (l *epollLoop) release() {
	for _, t := range l.targets {
		if t.kind == targetClient {
			unix.Close(t.c.fd)
		}
		if t.kind == targetProcess {
			unix.Close(t.process.fd)
		}
		if t.kind == targetClient && t.c.terminal != nil {
			t.c.terminal.end()
		}
	}
	l.targets = nil
	l.closePipes()
	l.closeListeners()
	l.tls.wg.Wait()
	l.park.close()
	for _, fd := range []*int{&l.ep, &l.clientsEP, &l.event, &l.spare} {
		if *fd >= 0 {
			unix.Close(*fd)
			*fd = -1
		}
	}
	if l.shared != nil {
		l.shared.close()
		l.shared, l.page = nil, nil
	}
	if l.releaseStreams != nil {
		l.releaseStreams()
		l.releaseStreams = nil
	}
	if l.udp != nil {
		l.udp.Close()
		l.udp = nil
	}
}

// closeListeners stops accepting finally.
func (l *epollLoop) closeListeners() {
	for _, ln := range l.listeners {
		ln.Unlink()
	}
	for _, fd := range l.lnFDs {
		unix.Close(fd)
		if fd < len(l.targets) {
			l.targets[fd] = target{}
		}
	}
	l.listeners, l.lnFDs, l.acceptAt = nil, nil, 0
}

// localAddr implements loop.
func (l *epollLoop) localAddr() netip.AddrPort { return l.udp.LocalAddr() }

// wake implements loop.
func (l *epollLoop) wake() {
	var one [8]byte
	binary.NativeEndian.PutUint64(one[:], 1)
	_, _ = unix.Write(l.event, one[:]) // it only fails if many signals wait already
}

// Send implements shell.
func (l *epollLoop) Send(s []packet.Send) {
	s = l.sendOnStreams(s)
	if len(s) > 0 {
		l.udp.Send(s)
	}
}

// watch adds a descriptor to its epoll.
func (l *epollLoop) watch(fd int, t target, events uint32) error {
	if err := unix.EpollCtl(l.epollOf(t), unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: events, Fd: int32(fd)}); err != nil {
		return os.NewSyscallError("epoll_ctl", err)
	}
	for len(l.targets) <= fd {
		l.targets = append(l.targets, target{})
	}
	l.targets[fd] = t
	return nil
}

// run implements loop. It forwards the token as soon as possible, at the process's usual priority
// (docs/decisions/0004-event-loop.md).
func (l *epollLoop) run() error {
	for l.begin(); ; {
		l.settle()
		if (l.draining || l.leaving) && len(l.lnFDs) > 0 {
			l.closeListeners()
		}
		if over, err := l.isOver(); over {
			return err
		}
		n, err := l.sleep()
		if err != nil {
			return err
		}
		if err := l.turn(l.events[:n]); err != nil {
			return err
		}
	}
}

// readNow reads from a non-blocking descriptor without informing the Go runtime.
func readNow(fd int, b []byte) (int, error) {
	n, _, errno := unix.RawSyscall(unix.SYS_READ, uintptr(fd), uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)))
	if errno != 0 {
		return -1, errno
	}
	return int(n), nil
}

// turn serves the ready descriptors: other goroutines, datagrams, timers, then clients. While clients wait for the
// token, they come before datagrams, which may include the token, within the limits of breathe.
func (l *epollLoop) turn(events []unix.EpollEvent) error {
	l.mail.listens.Store(false)
	l.timersAt = l.now + timerInterval
	datagrams := len(l.udp.FDs()) // the first socket with datagrams
	clients := l.gated
	onStreams := false // they have datagrams
	for i := range events {
		switch t := l.targets[events[i].Fd]; t.kind {
		case targetDatagrams:
			datagrams = min(datagrams, t.index)
			l.lastUsed = max(l.lastUsed, t.index)
		case targetStreams:
			onStreams = true
		case targetMail:
			var count [8]byte
			_, _ = readNow(l.event, count[:]) // resets it; nothing there is fine
			l.readMail()
		case targetTimer:
			l.park.fired()
		case targetClients:
			clients = true
		}
	}
	onStreams = onStreams || (l.ring != nil && l.ring.HasWoken())
	if l.gated && (onStreams || datagrams < len(l.udp.FDs())) {
		clients = false
		l.servePipes()
		if err := l.serveClients(); err != nil {
			return err
		}
		l.tick()
	}
	if onStreams {
		l.receiveStreams()
	}
	if err := l.receive(datagrams, batchesPerTurn); err != nil {
		return err
	}
	l.refusals(events)
	l.timers()
	l.flush() // send the output of the datagrams before reading new input
	l.servePipes()
	if clients {
		if err := l.serveClients(); err != nil {
			return err
		}
	}
	for i := range events { // after the clients, because closed ones make space
		switch t := l.targets[events[i].Fd]; t.kind {
		case targetListener:
			l.accept(t.index)
		case targetProcess:
			l.checkProcess(t.process)
		}
	}
	return nil
}

// serveClients serves the ready clients, the greedy ones last.
func (l *epollLoop) serveClients() error {
	n, errno := pollNow(l.clientsEP, l.clientEvents[:])
	if errno != 0 {
		return os.NewSyscallError("epoll_wait", errno)
	}
	l.greedy = l.greedy[:0]
	for _, e := range l.clientEvents[:n] {
		// The event may belong to a descriptor that was closed and reused in this turn. Then only one read or write
		// finds nothing to do.
		t := l.targets[e.Fd]
		if t.kind != targetClient {
			continue
		}
		if l.now < t.c.greedyTill {
			l.greedy = append(l.greedy, e)
			continue
		}
		if err := l.serve(t.c, e.Events); err != nil {
			return err
		}
	}
	for _, e := range l.greedy {
		if t := l.targets[e.Fd]; t.kind == targetClient {
			if err := l.serve(t.c, e.Events); err != nil {
				return err
			}
		}
	}
	return nil
}

// refusals informs the machine of hosts that have refused datagrams. The last packets of the daemons there have arrived
// before.
func (l *epollLoop) refusals(events []unix.EpollEvent) {
	for i := range events {
		t := l.targets[events[i].Fd]
		if t.kind != targetDatagrams || events[i].Events&unix.EPOLLERR == 0 {
			continue
		}
		l.tick()
		for _, at := range l.udp.Refused(t.index) {
			if l.ring != nil {
				continue // the daemon there may use only streams
			}
			l.m.HandleRefused(l.now, at, &l.fx)
			l.perform()
		}
	}
}

// receive passes at most so many batches of datagrams to the machine. Group sockets come first: they carry data, and
// the token should overtake as little earlier data as possible. It skips the sockets before first, and those
// after lastUsed.
func (l *epollLoop) receive(first, batches int) error {
	l.ops, l.opBytes = 0, 0
	for i := l.lastUsed; i >= first; i-- {
		taken := 0
		for range batches {
			ds, err := l.udp.Receive(i)
			if err != nil {
				l.deliver()
				return err
			}
			taken += len(ds)
			l.handleBatch(ds)
			if !l.udp.Full() || taken >= datagramsPerTurn {
				break
			}
		}
	}
	l.deliver()
	return nil
}

// breathe counts an operation on a client, and checks the datagram sockets and the ring's timers if it is time.
func (l *epollLoop) breathe() error {
	if l.ops++; l.ops < opsPerBreath && l.opBytes < bytesPerBreath {
		return nil
	}
	l.tick()
	l.receiveStreams()
	if l.now < l.timersAt {
		return l.receive(0, 1)
	}
	err := l.receive(0, batchesPerTurn) // a token that has arrived must not time out
	if err != nil {
		return err
	}
	if !l.stopped {
		l.m.AdvanceRing(l.now, &l.fx)
		l.perform()
	}
	l.timersAt = l.now + timerInterval
	return nil
}

// dropsEvery is the time between two counts of the datagrams that the system dropped.
const dropsEvery = time.Second

// settle does the queued work.
func (l *epollLoop) settle() {
	l.sweep()
	l.checkSuspects()
	if l.now-l.counted >= dropsEvery {
		l.counted = l.now
		l.udp.CountDrops()
	}
	if l.starvedAt != 0 && l.now >= l.starvedAt {
		for _, id := range l.starved {
			l.markOutput(id)
		}
		l.starved, l.starvedAt = l.starved[:0], 0
	}
	l.clients.settle()
	if l.acceptAt != 0 && l.now >= l.acceptAt {
		l.acceptAt = 0
		for i, fd := range l.lnFDs {
			l.setInterest(fd, unix.EPOLLIN)
			l.accept(i)
		}
	}
}

// epollOf returns the epoll of a descriptor.
func (l *epollLoop) epollOf(t target) int {
	if t.kind == targetClient {
		return l.clientsEP
	}
	return l.ep
}

// setInterest changes the events that epoll watches.
func (l *epollLoop) setInterest(fd int, events uint32) {
	if err := unix.EpollCtl(l.epollOf(l.targets[fd]), unix.EPOLL_CTL_MOD, fd, &unix.EpollEvent{Events: events, Fd: int32(fd)}); err != nil {
		panic(fmt.Sprintf("epoll_ctl on a descriptor of ours: %v", err))
	}
}

// log logs a line about the host itself.
func (l *epollLoop) log(level slog.Level, text string, err error) {
	l.note(level, text, slog.String("reason", err.Error()))
}
