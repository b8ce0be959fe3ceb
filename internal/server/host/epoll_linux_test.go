// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// Without a free descriptor, a client gets a refusal and does not wait.
func TestOutOfDescriptors(t *testing.T) {
	m := &echo{}
	h := start(t, local(LoopEpoll), m)
	before := dial(t, h)
	wantEcho(t, before, "x")

	const clients = 3
	var fds []int
	for range clients {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Close(fd)
		unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: 10})
		fds = append(fds, fd)
	}
	var old unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &old); err != nil {
		t.Fatal(err)
	}
	// The limit is about numbers: fill the gaps below the highest one in use.
	var plugs []*os.File
	defer func() {
		for _, p := range plugs {
			p.Close()
		}
	}()
	highest := fds[clients-1]
	for {
		p, err := os.Open(os.DevNull)
		if err != nil {
			t.Fatal(err)
		}
		plugs = append(plugs, p)
		if int(p.Fd()) > highest {
			highest = int(p.Fd())
			break
		}
	}
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: uint64(highest + 1), Max: old.Max}); err != nil {
		t.Skip(err)
	}
	limited := true
	restore := func() {
		if limited {
			limited = false
			unix.Setrlimit(unix.RLIMIT_NOFILE, &old)
		}
	}
	defer restore()
	a := h.ListenAddrs()[0]
	for i, fd := range fds {
		if err := unix.Connect(fd, &unix.SockaddrInet4{Port: int(a.Port()), Addr: a.Addr().As4()}); err != nil {
			t.Fatal(err)
		}
		var b [2]byte
		n, err := unix.Read(fd, b[:])
		for err == unix.EINTR {
			n, err = unix.Read(fd, b[:])
		}
		if n != 1 || b[0] != 0xfd || err != nil {
			t.Errorf("client %d read %x, %v; want fd", i, b[:max(n, 0)], err)
		}
	}
	restore()
	if n := h.Stats().RejectsFiles.Load(); n != clients {
		t.Errorf("RejectsFiles = %d, want %d", n, clients)
	}
	wantEcho(t, before, "x")
	after := dial(t, h)
	wantEcho(t, after, "x")
}

// A client for whose TLS there is no descriptor counts as a handshake and a failure. There are never more failures than
// handshakes.
func TestNoDescriptorForTLS(t *testing.T) {
	m := &echo{}
	h := start(t, local(LoopEpoll), m)
	c := dial(t, h)
	wantEcho(t, c, "x") // it is a session
	do(t, h, func() {
		l := h.core.shell.(*epollLoop)
		for id := range l.sessions {
			l.terminate(&client{life: life{id: id}, fd: -1}, nil) // a descriptor that cannot be duplicated
		}
	})
	io.Copy(io.Discard, c)
	if n, bad := h.Stats().TLSHandshakes.Load(), h.Stats().TLSFailures.Load(); n != 1 || bad != 1 {
		t.Errorf("%d handshakes, %d failed; want one of each", n, bad)
	}
}

// A wait for the machine's deadline never ends early, or the loop would spin until the deadline. This also holds for
// parked waits, which older kernels need.
func TestTimersAreNotEarly(t *testing.T) {
	m := &echo{every: 700 * time.Microsecond}
	h := start(t, local(LoopEpoll), m)
	do(t, h, func() { h.core.shell.(*epollLoop).noWait2 = true })
	eventually(t, h, "20 timers", func() bool { return len(m.advances) >= 20 })
	do(t, h, func() {
		if m.early > 0 {
			t.Errorf("Advance came %d times before it was due", m.early)
		}
	})
	wantEcho(t, dial(t, h), "x")
}

// TestPauseIsAStall: the explanation of a change must blame a pause on the daemon, and not on the network.
func TestPauseIsAStall(t *testing.T) {
	h := start(t, local(LoopEpoll), &echo{})
	resume, err := h.Pause()
	if err != nil {
		t.Fatal(err)
	}
	const pause = 50 * time.Millisecond
	time.Sleep(pause)
	resume()
	do(t, h, func() {})
	if longest := h.Stats().LongestStall(); longest < pause {
		t.Errorf("the longest stall took %v", longest)
	}
}

// TestQueuedWorkIsNoStall: an idle loop that does not sleep because work is queued has not overslept.
func TestQueuedWorkIsNoStall(t *testing.T) {
	h := start(t, local(LoopEpoll), &echo{})
	do(t, h, func() {
		l := h.core.shell.(*epollLoop)
		h.core.start = h.core.start.Add(-time.Hour)
		l.slept, l.parked = time.Second, true
		l.dirty = append(l.dirty, &client{life: life{state: clientGone}})
		if _, err := l.sleep(); err != nil {
			t.Error(err)
		}
		l.dirty = l.dirty[:0]
	})
	if n, longest := h.Stats().Stalls(), h.Stats().LongestStall(); n != 0 {
		t.Errorf("%d stalls, the longest of %v", n, longest)
	}
}

// A machine asks for an immediate call with a deadline in the past.
func TestPastDeadlineIsNoStall(t *testing.T) {
	m := &echo{}
	h := start(t, local(LoopEpoll), m)
	do(t, h, func() {
		l := h.core.shell.(*epollLoop)
		h.core.start = h.core.start.Add(-time.Hour)
		l.slept, l.parked = time.Second, true
		m.due = 1
		_, err := l.sleep()
		if err != nil {
			t.Error(err)
		}
		m.due = 0
	})
	if longest := h.Stats().LongestStall(); longest > time.Hour/2 {
		t.Errorf("a stall of %v", longest)
	}
}

// TestTokenNear: while the token is near, input of clients waits. The loop reads it before the next datagram, or after
// any other event. After that, clients wake the loop themselves.
func TestTokenNear(t *testing.T) {
	m := &echo{}
	h := start(t, local(LoopEpoll), m)
	c := dial(t, h)
	u := dialUDP(t, h)
	say := func(text string) {
		t.Helper()
		if _, err := c.Write([]byte(text)); err != nil {
			t.Fatal(err)
		}
	}
	hear := func(text string) {
		t.Helper()
		b := make([]byte, len(text))
		if _, err := io.ReadFull(c, b); err != nil || string(b) != text {
			t.Fatalf("%q, %v; want %q", b, err, text)
		}
	}
	say("a")
	hear("a")
	var own, clients int // the epoll that the loop sleeps in, and the one of clients in it
	do(t, h, func() {
		m.near = true
		l := h.core.shell.(*epollLoop)
		own, clients = l.ep, l.clientsEP
	})
	awaitGate(t, own, clients) // the loop has read all it can before it sleeps
	in := h.Stats().ClientBytesIn.Load()
	say("bcd")
	if !readable(t, clients, 10000) {
		t.Fatal("what the client said did not come")
	}
	if readable(t, own, 0) {
		t.Error("what the client said wakes the loop")
	}
	if n := h.Stats().ClientBytesIn.Load() - in; n != 0 {
		t.Errorf("%d bytes were read although nothing woke the loop", n)
	}
	u.Write([]byte("datagram"))
	hear("bcd")
	do(t, h, func() {
		if m.pings != 1 || m.before != 4 {
			t.Errorf("%d datagrams, %d bytes taken before the last; want one and 4", m.pings, m.before)
		}
	})
	say("e")
	do(t, h, func() {}) // wakes the loop
	hear("e")
	do(t, h, func() { m.near = false })
	say("f")
	hear("f")
	do(t, h, func() { m.near = true })
	c.Close()
	eventually(t, h, "the end of the client is noticed", func() bool { return m.closed == 1 })
}

// TestWaitEndsForTheCollector: a loop that keeps its processor while it waits releases it when all processors are
// needed. A loop that shares its process keeps none.
func TestWaitEndsForTheCollector(t *testing.T) {
	testlong.Test(t, "40 collections, which take half a minute on a busy machine")
	if runtime.GOMAXPROCS(0) < 2 {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2))
	}
	for _, alone := range []bool{true, false} {
		cfg := local(LoopEpoll)
		cfg.ownProc = alone
		h := start(t, cfg, &echo{})
		kept := 0
		for range 20 {
			do(t, h, func() {
				l := h.core.shell.(*epollLoop)
				l.slept, l.procs, kept = 0, 2, l.kept
			})
			runtime.GC() // or this test never ends
		}
		if alone && kept < 10 || !alone && kept > 0 {
			t.Errorf("alone %t: the loop kept its processor in %d waits, before 20 collections", alone, kept)
		}
	}
}

// TestPollForToken: a daemon that has asked for the token polls for it for a moment. It needs time, and another
// processor for other work.
func TestPollForToken(t *testing.T) {
	m := &echo{}
	h := start(t, local(LoopEpoll), m)
	for _, r := range []struct {
		asked bool
		slept time.Duration
		procs int
		polls bool
	}{{true, time.Hour, 2, true}, {false, time.Hour, 2, false}, {true, 0, 2, false}, {true, time.Hour, 1, false}} {
		do(t, h, func() {
			l := h.core.shell.(*epollLoop)
			m.asked, l.slept, l.procs = r.asked, r.slept, r.procs
			l.tick()
			before := l.now
			_, errno := l.pollForToken(l.now + time.Hour) // events such as the call that runs this
			if errno != 0 || (l.now-before >= pollTime) != r.polls {
				t.Errorf("%+v: polled %v, error %v", r, l.now-before, errno)
			}
			m.asked = false
		})
	}
}

// TestCalmSendsComeLater: datagrams for which no daemon waits are sent after the output of a few clients. They are sent
// first if there are many clients, or the loop is busy.
func TestCalmSendsComeLater(t *testing.T) {
	for _, r := range []struct {
		clients int
		busy    bool
		later   bool
	}{{1, false, true}, {servedFirst, false, true}, {servedFirst + 1, false, false}, {1, true, false}} {
		m := &echo{}
		h := start(t, local(LoopEpoll), m)
		for range r.clients {
			c := dial(t, h)
			wantEcho(t, c, "a")
		}
		u := dialUDP(t, h)
		do(t, h, func() {
			l := h.core.shell.(*epollLoop)
			m.sent, m.sentAt = l.stats.Transport.DatagramsOut.Load, nil
			l.slept = time.Hour
			if r.busy {
				l.slept = -time.Hour // the waits of this test must not count
			}
		})
		for range 3 { // with and without a requested token
			b := make([]byte, 100)
			u.Write([]byte("calm"))
			_ = u.SetReadDeadline(testwait.Deadline())
			if n, err := u.Read(b); err != nil || string(b[:n]) != "answer" {
				t.Fatalf("%q, %v", b[:n], err)
			}
			eventually(t, h, "all have it", func() bool { return len(m.sentAt) >= r.clients })
			do(t, h, func() {
				want := slices.Repeat([]uint64{m.sent()}, r.clients)
				if r.later {
					want = slices.Repeat([]uint64{m.sent() - 1}, r.clients)
				}
				if !slices.Equal(m.sentAt, want) {
					t.Errorf("%d clients, busy %t: datagrams sent when clients were written to: %v, want %v", r.clients, r.busy, m.sentAt, want)
				}
				m.sentAt, m.asked = nil, !m.asked
			})
		}
	}
}

// readable reports whether a descriptor has something for a reader, at the latest after so many milliseconds.
func readable(t *testing.T, fd, milliseconds int) bool {
	t.Helper()
	for {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, milliseconds)
		if err == nil {
			return n > 0
		}
		if err != unix.EINTR {
			t.Fatal(err)
		}
	}
}

// awaitGate waits until an epoll no longer contains another one. It reads this from the kernel, because a request to
// the loop would wake it.
func awaitGate(t *testing.T, ep, other int) {
	t.Helper()
	gated := regexp.MustCompile(fmt.Sprintf(`(?m)^tfd: +%d events: +([0-9a-f]+) `, other))
	testwait.Until(t, func() bool {
		info := testtext.ReadFile(t, fmt.Sprintf("/proc/self/fdinfo/%d", ep))
		if !bytes.Contains(info, []byte("tfd:")) {
			t.Skip("this kernel does not tell what an epoll waits for")
		}
		found := gated.FindSubmatch(info)
		if found == nil {
			return false
		}
		mask, err := strconv.ParseUint(string(found[1]), 16, 32)
		return err == nil && mask&unix.EPOLLIN == 0
	}, "clients that do not wake the loop")
}

func TestLoopAllocatesNothingPerDatagram(t *testing.T) {
	m := &echo{}
	cfg := local(LoopEpoll)
	h := start(t, cfg, m)
	u := dialUDP(t, h)
	silent := []byte("s") // no answer, hence no allocation by the fake machine
	base := testing.AllocsPerRun(200, func() { do(t, h, func() {}) })
	with := testing.AllocsPerRun(200, func() {
		u.Write(silent)
		do(t, h, func() {})
	})
	if with > base+0.5 {
		t.Errorf("%v allocations with a datagram, %v without", with, base)
	}
}

// A connection without data is neither plain nor TLS, in spite of the kernel's event.
func TestLooksLikeTLS(t *testing.T) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(pair[0])
	defer unix.Close(pair[1])
	look := func(wantYes, wantKnown bool) {
		t.Helper()
		for range 2 { // it takes nothing
			if yes, known := looksLikeTLS(pair[0]); yes != wantYes || known != wantKnown {
				t.Errorf("got %v, %v; want %v, %v", yes, known, wantYes, wantKnown)
			}
		}
	}
	look(false, false)
	unix.Write(pair[1], []byte{recordHandshake, 'x'})
	look(true, true)
	unix.Read(pair[0], make([]byte, 1))
	look(false, true)
	unix.Read(pair[0], make([]byte, 1))
	unix.Shutdown(pair[1], unix.SHUT_WR)
	look(false, true)
}

// TestSmallBuffer: a daemon that others can reach warns of small buffers, and names the sysctls.
func TestSmallBuffer(t *testing.T) {
	for _, r := range []struct {
		wanted  int
		granted int64
		addr    string
		warning string
	}{
		{0, 208 << 10, "0.0.0.0:0", "limits the receive buffer to 208 KiB: sysctl -w net.core.rmem_max=4194304"},
		{0, 208 << 10, "127.0.0.1:0", ""},
		{0, 4 << 20, "0.0.0.0:0", ""},
		{8 << 20, 4 << 20, "0.0.0.0:0", "limits the receive buffer to 4096 KiB: sysctl -w net.core.rmem_max=8388608"},
		{8 << 20, 8 << 20, "0.0.0.0:0", ""},
	} {
		var log bytes.Buffer
		cfg := local(LoopEpoll)
		cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		cfg.Transport.Bind = netip.MustParseAddrPort(r.addr)
		cfg.Transport.BufferBytes = r.wanted
		h := start(t, cfg, &echo{})
		h.stats.Transport.ReceiveBuffer.Store(2 * r.granted)
		h.stats.Transport.SendBuffer.Store(4 * r.granted)
		h.CheckBuffer()
		h.Close()
		warns := strings.Contains(log.String(), "the receive buffer is small")
		if warns != strings.Contains(log.String(), "net.core.wmem_max=") {
			t.Errorf("%+v: the send buffer is judged differently: %s", r, &log)
		}
		if warns != (r.warning != "") || !strings.Contains(log.String(), r.warning) {
			t.Errorf("%+v: %s", r, &log)
		}
	}
}
