// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"evensong/internal/proto/access"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/buf"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/node"
	"evensong/internal/proto/order"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/session"
	"evensong/internal/server/listener"
	"evensong/internal/server/transport"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// TestMain lets many tests run at a time: those that call t.Parallel mostly wait. They run after all others, so tests
// that count goroutines or descriptors, or change a limit of the process, run alone.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "16") // "go test -parallel" takes precedence
	goleak.VerifyTestMain(m)
}

// echo is a machine that returns its input. Set its fields before the start, and read its counters in Host.Do.
type echo struct {
	*node.Machine // never starts

	limit    int           // bytes that may wait for a client before its input is refused; zero: no limit
	perInput int           // bytes taken from one input; zero: all
	swallow  bool          // no echo: input is only counted
	slowly   time.Duration // refused input is wanted again only after so long
	farewell []byte        // output before the close of a client that sends 0xff
	panicOn  string        // a datagram of this content breaks an invariant
	stay     bool          // ignores Leave
	every    time.Duration // timer
	near     bool          // TokenNear
	asked    bool          // TokenAsked
	sent     func() uint64 // datagrams sent so far

	sessions map[uint64]*echoSession
	last     uint64
	due      time.Duration
	late     []uint64 // to be resumed
	lateAt   time.Duration

	now      time.Duration // of the last input
	total    int           // bytes taken from clients
	accepted int
	locals   int
	remote   netip.AddrPort // of the last client
	users    []uint32       // of Unix sockets
	closed   int
	ended    uint64 // the last session that ended with an empty queue: its end may be reported again
	pings    int
	longest  int             // datagram
	before   int             // bytes taken from clients when the last datagram came
	sentAt   []uint64        // sent at each HandleWritten
	certs    []string        // of HandleTLS
	refused  []string        // of RefuseTLS
	silent   uint64          // for MakeRoom
	over     map[uint64]bool // refused
	advances []time.Duration
	early    int // Advance before it was due
	stored   map[uint64]error
	storeSeq uint64 // the datagram "store" stores the next number
}

type echoSession struct {
	out     []byte
	stalled bool
	closing bool
}

// build creates the node, without the roll calls that would give it inputs.
func (e *echo) build(b Boot) (err error) {
	cfg := node.Config{Me: evs.ProcID{Name: "a"}}
	cfg.Membership.RollCall = membership.RollCallOff
	b.Configure(&cfg)
	e.Machine, err = node.New(cfg, b.Rand, 0)
	return err
}

func (e *echo) Unwrap() *node.Machine { return e.Machine }

func (e *echo) TokenNear(time.Duration) bool { return e.near }

func (e *echo) MakeRoom(now time.Duration, fx *Effects) uint64 {
	e.tick(now)
	id := e.silent
	if e.silent = 0; id != 0 {
		fx.Closes = append(fx.Closes, Close{Session: id, Reason: session.ReasonSilent})
	}
	return id
}

func (e *echo) TokenAsked() bool { return e.asked }

func (e *echo) tick(now time.Duration) {
	if now < e.now {
		panic("time went back")
	}
	e.now = now
}

func (e *echo) Start(now time.Duration, fx *Effects) {
	e.tick(now)
	e.sessions = make(map[uint64]*echoSession)
	e.stored = make(map[uint64]error)
	e.over = make(map[uint64]bool)
	if e.every > 0 {
		e.due = now + e.every
	}
	fx.Notes = append(fx.Notes, evs.Note{Level: evs.Info, Text: "started", Attrs: []evs.Attr{{Key: "proc", Value: "echo"}}})
}

func (e *echo) HandleDatagram(now time.Duration, from netip.AddrPort, b []byte, _ *buf.Buffer, fx *Effects) {
	e.tick(now)
	e.pings++
	e.longest = max(e.longest, len(b))
	e.before = e.total
	switch {
	case e.panicOn != "" && string(b) == e.panicOn:
		panic("the invariant")
	case string(b) == "store":
		e.storeSeq++
		fx.Stores = append(fx.Stores, order.Store{ID: e.storeSeq, RingSeq: 100 + e.storeSeq})
	case string(b) == "calm":
		for id, s := range e.sessions {
			s.out = append(s.out, 'c')
			fx.Outputs = append(fx.Outputs, id)
		}
		fx.Sends = append(fx.Sends, packet.Send{To: []netip.AddrPort{from}, Bytes: []byte("answer"), Calm: true})
	case len(b) > 0 && b[0] == 'p':
		b[0] = 'q' // datagrams are writable, and not echoed twice
		fx.Sends = append(fx.Sends, packet.Send{To: []netip.AddrPort{from}, Bytes: b})
	}
}

func (e *echo) HandleAccept(now time.Duration, local bool, remote netip.AddrPort, fx *Effects) uint64 {
	e.tick(now)
	e.last++
	e.accepted++
	if local {
		e.locals++
	}
	e.remote = remote
	e.sessions[e.last] = &echoSession{}
	return e.last
}

func (e *echo) HandleUser(id uint64, uid uint32) {
	if len(e.sessions[id].out) > 0 {
		panic("the user comes behind its bytes")
	}
	e.users = append(e.users, uid)
}

func (e *echo) HandleTLS(id uint64, cert access.CertName) {
	if e.sessions[id] != nil {
		e.certs = append(e.certs, cert.Text)
	}
}

func (e *echo) RefuseTLS(now time.Duration, id uint64, why string, fx *Effects) {
	e.tick(now)
	if s := e.sessions[id]; s != nil && !s.closing {
		e.refused = append(e.refused, why)
		e.closed++
		delete(e.sessions, id)
		e.over[id] = true
		fx.Closes = append(fx.Closes, Close{Session: id, Reason: session.ReasonTLSFailed})
	}
}

func (e *echo) HandleInput(now time.Duration, id uint64, b []byte, fx *Effects) int {
	e.tick(now)
	s := e.sessions[id]
	if s == nil {
		panic("input for nobody")
	}
	if len(b) == 0 {
		panic("input of nothing")
	}
	n := len(b)
	if e.perInput > 0 {
		n = min(n, e.perInput)
	}
	if e.limit > 0 {
		n = min(n, max(e.limit-len(s.out), 0))
	}
	e.total += n
	if !e.swallow {
		s.out = append(s.out, b[:n]...)
		fx.Outputs = append(fx.Outputs, id)
	}
	if n > 0 && b[0] == 0xff && e.farewell != nil {
		s.out = append(s.out[:0:0], e.farewell...)
		s.closing = true
		fx.Outputs = append(fx.Outputs, id)
		fx.Closes = append(fx.Closes, Close{Session: id, Reason: session.ReasonKill})
		return len(b)
	}
	if n < len(b) {
		s.stalled = true
		switch {
		case e.slowly > 0:
			e.late = append(e.late, id)
			if e.lateAt == 0 {
				e.lateAt = now + e.slowly
			}
		case e.limit == 0:
			s.stalled = false
			fx.Resumes = append(fx.Resumes, id)
		}
	}
	return n
}

func (e *echo) HandleEnd(now time.Duration, id uint64, fx *Effects) {
	e.tick(now)
	s := e.sessions[id]
	if e.over[id] {
		return // its client went before the close was performed
	}
	if s == nil || s.closing {
		panic("ended twice")
	}
	s.closing = true
	fx.Closes = append(fx.Closes, Close{Session: id, Reason: session.ReasonGone}) // must do no harm
	if len(s.out) == 0 {
		e.closed++
		delete(e.sessions, id)
		e.ended = id
	}
}

func (e *echo) HandleClosed(now time.Duration, id uint64, fx *Effects) {
	e.tick(now)
	if id == e.ended || e.over[id] {
		return
	}
	if e.sessions[id] == nil {
		panic("closed twice")
	}
	e.closed++
	delete(e.sessions, id)
	fx.Closes = append(fx.Closes, Close{Session: id, Reason: session.ReasonGone}) // must do no harm
}

func (e *echo) Output(id uint64, dst [][]byte, limit int) [][]byte {
	s := e.sessions[id]
	if s == nil {
		return dst
	}
	// In pieces, to see that all of them are written.
	for b := s.out; len(b) > 0 && len(dst) < limit; {
		n := min(len(b), 1000)
		dst = append(dst, b[:n])
		b = b[n:]
	}
	return dst
}

func (e *echo) HandleWritten(now time.Duration, id uint64, n int, fx *Effects) {
	e.tick(now)
	if e.sent != nil {
		e.sentAt = append(e.sentAt, e.sent())
	}
	s := e.sessions[id]
	if s == nil {
		return
	}
	if s.out = s.out[n:]; len(s.out) == 0 {
		s.out = nil
		if s.closing {
			e.closed++
			delete(e.sessions, id)
		}
	}
	if s.stalled && e.limit > 0 && len(s.out) <= e.limit/2 {
		s.stalled = false
		fx.Resumes = append(fx.Resumes, id)
	}
}

func (e *echo) HandleRefused(time.Duration, netip.AddrPort, *Effects) {}

func (e *echo) HandleStored(now time.Duration, id uint64, err error, fx *Effects) {
	e.tick(now)
	e.stored[id] = err
}

func (e *echo) Leave(now time.Duration, fx *Effects) {
	e.tick(now)
	fx.Stopped = !e.stay
}

func (e *echo) Advance(now time.Duration, fx *Effects) {
	e.tick(now)
	if d := e.Deadline(); d == 0 || now < d {
		e.early++
	}
	if e.lateAt != 0 && now >= e.lateAt {
		e.lateAt = 0
		fx.Resumes = append(fx.Resumes, e.late...)
		e.late = e.late[:0]
	}
	if e.due != 0 && now >= e.due {
		e.advances = append(e.advances, now-e.due)
		e.due = now + e.every
	}
}

func (e *echo) AdvanceRing(now time.Duration, _ *Effects) { e.tick(now) }

func (e *echo) Deadline() time.Duration {
	switch {
	case e.lateAt == 0:
		return e.due
	case e.due == 0:
		return e.lateAt
	}
	return min(e.due, e.lateAt)
}

// EachLoop runs a test with each loop that this system has.
func EachLoop(t *testing.T, f func(t *testing.T, loop LoopKind)) {
	if haveEpoll {
		t.Run("epoll", func(t *testing.T) { f(t, LoopEpoll) })
	}
	t.Run("portable", func(t *testing.T) { f(t, LoopPortable) })
}

// forEachLoop is EachLoop with a configuration on loopback.
func forEachLoop(t *testing.T, f func(t *testing.T, cfg Config)) {
	EachLoop(t, func(t *testing.T, loop LoopKind) { f(t, local(loop)) })
}

func local(kind LoopKind) Config {
	return Config{
		Loop:      kind,
		Slack:     testwait.Slack,
		Transport: transport.Config{Bind: netip.MustParseAddrPort("127.0.0.1:0")},
		Listen:    []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:0")},
	}
}

// fake is an echo, or a machine that embeds one.
type fake interface {
	Machine
	build(Boot) error
}

func start(t testing.TB, cfg Config, m fake) *Host {
	t.Helper()
	h, err := Start(cfg, func(b Boot) (Machine, error) { return m, m.build(b) })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		h.Stop()
		<-h.Done()
	})
	return h
}

func buildEcho(b Boot) (Machine, error) {
	m := &echo{}
	return m, m.build(b)
}

// bareCore returns a core without a loop, whose machine is an echo.
func bareCore(t testing.TB, s shell) *core {
	c := &core{cfg: &Config{}, shell: s, stats: &Stats{}, mail: &mailbox{wake: func() {}}}
	c.stats.Transport = new(transport.Stats)
	c.cfg.setDefaults()
	if err := c.build(&Host{}, buildEcho); err != nil {
		t.Fatal(err)
	}
	return c
}

// do reads the machine in its loop.
func do(t testing.TB, h *Host, f func()) {
	t.Helper()
	if err := h.Do(context.Background(), func(time.Duration) { f() }); err != nil {
		t.Fatal(err)
	}
}

// eventually waits until f, run in the loop, is true.
func eventually(t testing.TB, h *Host, what string, f func() bool) {
	t.Helper()
	testwait.Until(t, func() (ok bool) {
		do(t, h, func() { ok = f() })
		return ok
	}, what)
}

// Connect returns a connection that ends with the test, and cannot hang.
func Connect(t testing.TB, network, addr string) net.Conn {
	t.Helper()
	c, err := net.Dial(network, addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(testwait.Deadline())
	return c
}

func dial(t testing.TB, h *Host) net.Conn { return Connect(t, "tcp", h.ListenAddrs()[0].String()) }

func dialUDP(t testing.TB, h *Host) net.Conn { return Connect(t, "udp4", h.Addr().String()) }

// wantEcho sends a text, and fails the test unless it comes back.
func wantEcho(t testing.TB, c net.Conn, text string) {
	t.Helper()
	_, err := io.WriteString(c, text)
	got := make([]byte, len(text))
	if err == nil {
		_, err = io.ReadFull(c, got)
	}
	if err != nil || string(got) != text {
		t.Fatalf("got %q, %v; want %q", got, err, text)
	}
}

// pattern is n bytes that depend on their place, none of them 0xff.
func pattern(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(uint32(i+n)*2654435761>>24) & 0x7f
	}
	return b
}

func TestEchoOnEveryKindOfSocket(t *testing.T) {
	forEachLoop(t, func(t *testing.T, cfg Config) {
		path := filepath.Join(testcluster.ShortDir(t), "sub", "sock")
		cfg.Unix = []string{path}
		if c, err := net.Listen("tcp6", "[::1]:0"); err == nil {
			c.Close()
			cfg.Listen = append(cfg.Listen, netip.MustParseAddrPort("[::]:0"))
		}
		m := &echo{}
		h := start(t, cfg, m)
		dials := []string{"unix " + path}
		for _, a := range h.ListenAddrs() {
			host := "127.0.0.1"
			dials = append(dials, fmt.Sprintf("tcp %s:%d", host, a.Port()))
			if a.Addr().Is6() {
				dials = append(dials, fmt.Sprintf("tcp [::1]:%d", a.Port()))
			}
		}
		var wg sync.WaitGroup
		for i, d := range dials {
			wg.Go(func() {
				network, addr, _ := strings.Cut(d, " ")
				c, err := net.Dial(network, addr)
				if err != nil {
					t.Error(err)
					return
				}
				defer c.Close()
				_ = c.SetDeadline(testwait.Deadline())
				for _, n := range []int{1, 100, 70000, 5, 400000} {
					want := pattern(n + i)
					go c.Write(want)
					got := make([]byte, len(want))
					if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, want) {
						t.Errorf("%s: %d bytes: %v, equal %v", d, n, err, bytes.Equal(got, want))
						return
					}
				}
			})
		}
		wg.Wait()
		eventually(t, h, "all closed", func() bool { return m.closed == len(dials) })
		if m.locals != 1 {
			t.Errorf("%d local sessions, want 1", m.locals)
		}
		if n := h.Stats().Sessions.Load(); n != 0 {
			t.Errorf("%d sessions left", n)
		}
	})
}

// Input that the machine refuses waits, and no byte is lost or doubled; the client is held up by TCP meanwhile.
func TestBackPressure(t *testing.T) {
	for name, m := range map[string]func() *echo{
		"limit of waiting output": func() *echo { return &echo{limit: 3000} },
		"little at a time":        func() *echo { return &echo{perInput: 7001} },
		"after a while":           func() *echo { return &echo{perInput: 90000, slowly: time.Millisecond} },
	} {
		t.Run(name, func(t *testing.T) {
			forEachLoop(t, func(t *testing.T, cfg Config) {
				m := m()
				h := start(t, cfg, m)
				want := pattern(2 << 20)
				var wg sync.WaitGroup
				for range 3 {
					c := dial(t, h)
					wg.Go(func() { c.Write(want) })
					wg.Go(func() {
						got := make([]byte, len(want))
						if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, want) {
							t.Errorf("%v, equal %v", err, bytes.Equal(got, want))
						}
						c.Close()
					})
				}
				wg.Wait()
				eventually(t, h, "all closed", func() bool { return m.closed == 3 })
				if m.total != 3*len(want) {
					t.Errorf("machine took %d bytes, want %d", m.total, 3*len(want))
				}
				if p := h.Stats().ClientsPaused.Load(); p != 0 {
					t.Errorf("%d clients still paused", p)
				}
			})
		})
	}
}

func TestSlowReader(t *testing.T) {
	forEachLoop(t, func(t *testing.T, cfg Config) {
		m := &echo{}
		h := start(t, cfg, m)
		c := dial(t, h)
		c.(*net.TCPConn).SetReadBuffer(128 << 10)
		want := pattern(16 << 20)
		if _, err := c.Write(want); err != nil { // reads nothing meanwhile
			t.Fatal(err)
		}
		eventually(t, h, "all taken", func() bool { return m.total == len(want) })
		eventually(t, h, "blocked", func() bool { return h.Stats().ClientsBlocked.Load() == 1 })
		other := dial(t, h) // a slow reader does not delay other clients
		wantEcho(t, other, "x")
		got := make([]byte, len(want))
		if _, err := io.ReadFull(c, got); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("%v, equal %v", err, bytes.Equal(got, want))
		}
		eventually(t, h, "unblocked", func() bool { return h.Stats().ClientsBlocked.Load() == 0 })
	})
}

// The machine's last output before it closes a session reaches the client, also if a client without TLS has sent
// more than was read.
func TestCloseDeliversLastBytes(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, cfg Config, secure func(net.Conn) net.Conn) {
		for _, size := range []int{0, 1, 300000} {
			m := &echo{farewell: pattern(size)}
			h := start(t, cfg, m)
			socket := dial(t, h)
			c := secure(socket)
			c.Write([]byte{0xff})
			if c == socket {
				go func() { _, _ = c.Write(pattern(100000)) }() // the daemon closes the connection meanwhile
			}
			got, err := io.ReadAll(c)
			if err != nil || !bytes.Equal(got, m.farewell) {
				t.Fatalf("%d bytes: got %d, %v", size, len(got), err)
			}
			c.Close()
			eventually(t, h, "connection gone", func() bool { return h.Stats().Closing.Load() == 0 && h.Stats().Sessions.Load() == 0 })
			if size > 0 && len(m.sessions) != 0 {
				t.Errorf("%d sessions in the machine", len(m.sessions))
			}
		}
	})
}

// A client that takes nothing of its last bytes is cut after a while, and the machine learns that it may forget them.
// The test runs alone: with the race detector, its large copies can stall the daemons of other tests.
func TestCloseIsBounded(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, cfg Config, secure func(net.Conn) net.Conn) {
		t.Parallel()
		cfg.Slack = 0
		m := &echo{farewell: make([]byte, 32<<20)}
		h := start(t, cfg, m)
		c := dial(t, h)
		c.(*net.TCPConn).SetReadBuffer(4 << 10)
		began := time.Now()
		_, _ = secure(c).Write([]byte{0xff}) // the test judges the close that follows
		eventually(t, h, "cut", func() bool { return m.closed == 1 && h.Stats().TLSConnections.Load() == 0 })
		if d := time.Since(began); d < lingerTime {
			t.Errorf("cut after %v, want %v", d, lingerTime)
		}
		if n := h.Stats().ClosesCut.Load(); n != 1 {
			t.Errorf("ClosesCut = %d, want 1", n)
		}
		if h.Stats().Sessions.Load() != 0 || h.Stats().Closing.Load() != 0 {
			t.Error("the connection is still counted")
		}
	})
}

// The input of a client that has disconnected is valid, also if the client reads nothing and the machine is slow.
func TestLastWordsOfAClient(t *testing.T) {
	for name, m := range map[string]func() *echo{
		"taken at once": func() *echo { return &echo{} },
		"taken slowly":  func() *echo { return &echo{perInput: 20000, slowly: time.Millisecond} },
		"no output":     func() *echo { return &echo{perInput: 20000, slowly: time.Millisecond, swallow: true} },
	} {
		t.Run(name, func(t *testing.T) {
			forEachLoop(t, func(t *testing.T, cfg Config) {
				path := filepath.Join(testcluster.ShortDir(t), "s")
				cfg.Unix = []string{path}
				m := m()
				h := start(t, cfg, m)
				want := pattern(300000)
				c := Connect(t, "unix", path)
				if _, err := c.Write(want); err != nil {
					t.Fatal(err)
				}
				c.Close()
				eventually(t, h, "closed", func() bool { return m.closed == 1 })
				if m.total != len(want) {
					t.Errorf("machine took %d of %d bytes", m.total, len(want))
				}
			})
		})
	}
}

func descriptors(t *testing.T) int {
	es, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return 0
	}
	return len(es)
}

func TestManyShortConnectionsLeaveNothingBehind(t *testing.T) {
	testlong.Test(t, "large data")
	forEachLoop(t, func(t *testing.T, cfg Config) {
		m := &echo{farewell: []byte("bye")}
		h := start(t, cfg, m)
		do(t, h, func() {}) // all its goroutines run
		files, routines := descriptors(t), runtime.NumGoroutine()
		const workers, each = 8, 250
		var wg sync.WaitGroup
		for w := range workers {
			wg.Go(func() {
				for i := range each {
					c, err := net.Dial("tcp", h.ListenAddrs()[0].String())
					if err != nil {
						t.Error(err)
						return
					}
					_ = c.SetDeadline(testwait.Deadline())
					switch (w + i) % 4 {
					case 0: // says nothing
					case 1:
						c.Write(pattern(i))
					case 2: // is closed
						c.Write([]byte{0xff})
						io.ReadAll(c)
					case 3: // resets
						c.Write(pattern(i + 1))
						c.(*net.TCPConn).SetLinger(0)
					}
					c.Close()
				}
			})
		}
		wg.Wait()
		eventually(t, h, "all gone", func() bool {
			return m.accepted == workers*each && len(m.sessions) == 0 && h.Stats().Sessions.Load() == 0 && h.Stats().Closing.Load() == 0
		})
		testwait.Until(t, func() bool { return descriptors(t) <= files && runtime.NumGoroutine() <= routines },
			"as few descriptors and goroutines as before: ", files, routines)
	})
}

func TestDatagramsWhileAClientFloods(t *testing.T) {
	// The flood is the test's clock, because it slows down with the machine. A loop needs seconds to read this much.
	const mostBytesPerPing = 4 << 30
	forEachLoop(t, func(t *testing.T, cfg Config) {
		m := &echo{swallow: true}
		h := start(t, cfg, m)
		var stop atomic.Bool
		var flooded atomic.Int64
		var wg sync.WaitGroup
		for range 2 {
			c := dial(t, h)
			wg.Go(func() {
				b := pattern(256 << 10)
				for !stop.Load() {
					if _, err := c.Write(b); err != nil {
						t.Error(err)
						return
					}
					flooded.Add(int64(len(b)))
				}
			})
		}
		u := dialUDP(t, h)
		b := make([]byte, 100)
		for i := range 200 {
			fmt.Fprintf(u, "p%d", i)
			before := flooded.Load()
			_ = u.SetDeadline(testwait.Deadline())
			n, err := u.Read(b)
			overtook := flooded.Load() - before
			if err != nil || string(b[:n]) != fmt.Sprintf("q%d", i) || overtook > mostBytesPerPing {
				t.Errorf("ping %d, after %d bytes of the flood: %q, %v", i, overtook, b[:n], err)
				break
			}
		}
		stop.Store(true)
		wg.Wait()
	})
}

// A loop without work sleeps, in all states of its connections.
func TestIdleLoopSleeps(t *testing.T) {
	forEachLoop(t, func(t *testing.T, cfg Config) {
		path := filepath.Join(testcluster.ShortDir(t), "s")
		cfg.Unix = []string{path}
		m := &echo{limit: 1000}
		h := start(t, cfg, m)
		idle, blocked, gone := dial(t, h), dial(t, h), dial(t, h)
		idle.Write([]byte("x"))
		for _, c := range []net.Conn{blocked, gone} {
			c.(*net.TCPConn).SetReadBuffer(4 << 10)
			c.Write(pattern(50000)) // more than the machine takes while the client does not read
		}
		u := Connect(t, "unix", path)
		u.Write(pattern(50000))
		eventually(t, h, "all there", func() bool { return m.accepted == 4 && m.total > 50000 })
		gone.(*net.TCPConn).SetLinger(0)
		gone.Close()
		u.Close()
		woken, since := h.Stats().Wakeups.Load(), time.Now()
		testwait.Until(t, func() bool { // it may have something left to do
			if n := h.Stats().Wakeups.Load(); n-woken > 10 {
				woken, since = n, time.Now()
			}
			return time.Since(since) >= 50*time.Millisecond
		}, "50 ms with at most 10 wake-ups")
	})
}

func TestTimers(t *testing.T) {
	forEachLoop(t, func(t *testing.T, cfg Config) {
		m := &echo{every: 700 * time.Microsecond}
		h := start(t, cfg, m)
		// A busy machine delays some timers. A loop that waits too long delays them in each series.
		eventually(t, h, "50 timers in a row that are at most 50 ms late at the median", func() bool {
			n := len(m.advances)
			return n >= 50 && slices.Sorted(slices.Values(m.advances[n-50:]))[25] <= 50*time.Millisecond
		})
		do(t, h, func() {
			if m.early > 0 {
				t.Errorf("Advance came %d times before it was due", m.early)
			}
		})
	})
}

// Do does not run a function after its context has ended: the function would write variables that the caller reads.
func TestDoAfterItsContext(t *testing.T) {
	forEachLoop(t, func(t *testing.T, cfg Config) {
		h := start(t, cfg, &echo{})
		busy, free := make(chan struct{}), make(chan struct{})
		go h.Do(context.Background(), func(time.Duration) { close(busy); <-free })
		<-busy
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		late := false
		if err := h.Do(ctx, func(time.Duration) { late = true }); !errors.Is(err, context.Canceled) {
			t.Errorf("Do with a loop that is busy: %v", err)
		}
		close(free)
		do(t, h, func() {})
		if late {
			t.Error("the function ran after Do had returned")
		}

	})
}

// TestDoWaitsForItsFunction: Do returns when its function has ended, also if its context ends earlier.
func TestDoWaitsForItsFunction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network transport.Mem
		conn, err := network.Open(netip.MustParseAddrPort("10.0.0.1:4803"))
		if err != nil {
			t.Fatal(err)
		}
		h := start(t, Config{Conn: conn}, &echo{})
		ctx, cancel := context.WithCancel(context.Background())
		ran := false
		if err := h.Do(ctx, func(time.Duration) { cancel(); time.Sleep(time.Second); ran = true }); err != nil || !ran {
			t.Errorf("%v, ran to its end: %v", err, ran)
		}
	})
}

func TestSessionLimit(t *testing.T) {
	forEachLoop(t, func(t *testing.T, cfg Config) {
		cfg.MaxSessions = 2
		m := &echo{}
		h := start(t, cfg, m)
		a, b := dial(t, h), dial(t, h)
		eventually(t, h, "two sessions", func() bool { return m.accepted == 2 })
		for range 3 {
			c := dial(t, h)
			c.Write(pattern(500)) // must not turn the answer into a reset
			got, err := io.ReadAll(c)
			if err != nil || !bytes.Equal(got, []byte{0xfd}) {
				t.Fatalf("got %x, %v; want fd", got, err)
			}
			c.Close()
		}
		wantEcho(t, a, "still here")
		b.Close()
		eventually(t, h, "room again", func() bool { return m.closed == 1 && h.Stats().Closing.Load() == 0 })
		c := dial(t, h)
		wantEcho(t, c, "me")
		if n := h.Stats().RejectsSessions.Load(); n != 3 {
			t.Errorf("RejectsSessions = %d, want 3", n)
		}
		// A connection that the machine gives up makes room for the next.
		do(t, h, func() { m.silent = 1 })
		d := dial(t, h)
		wantEcho(t, d, "next")
		if _, err := io.ReadAll(a); err != nil {
			t.Fatal(err)
		}
	})
}

func TestEndings(t *testing.T) {
	t.Parallel()
	forEachLoop(t, func(t *testing.T, cfg Config) {
		t.Run("orderly", func(t *testing.T) {
			h := start(t, cfg, &echo{})
			c := dial(t, h)
			wantEcho(t, c, "hello")
			go func() { io.ReadAll(c); c.Close() }()
			if h.Err() != nil {
				t.Error(h.Err())
			}
			if err := h.Close(); err != nil {
				t.Errorf("Close: %v", err)
			}
			if err := h.Close(); err != nil {
				t.Errorf("second Close: %v", err)
			}
			if _, err := net.Dial("tcp", h.ListenAddrs()[0].String()); err == nil {
				t.Error("still listening")
			}
			if err := h.Do(context.Background(), func(time.Duration) {}); !errors.Is(err, net.ErrClosed) {
				t.Errorf("Do after the end: %v", err)
			}
		})
		t.Run("machine does not stop", func(t *testing.T) {
			t.Parallel()
			cfg := cfg
			cfg.Slack = 0
			h := start(t, cfg, &echo{stay: true})
			began := time.Now()
			if err := h.Close(); !errors.Is(err, ErrLeaveTimeout) {
				t.Errorf("Close: %v", err)
			}
			if d := time.Since(began); d < leaveTime {
				t.Errorf("after %v", d)
			}
		})
		t.Run("stop", func(t *testing.T) {
			h := start(t, cfg, &echo{stay: true})
			dial(t, h)
			h.Stop()
			<-h.Done()
			if h.Err() != nil {
				t.Error(h.Err())
			}
		})
		t.Run("invariant broken", func(t *testing.T) {
			h := start(t, cfg, &echo{panicOn: "boom"})
			u := dialUDP(t, h)
			u.Write([]byte("boom"))
			<-h.Done()
			var p *PanicError
			if !errors.As(h.Err(), &p) || p.Value != "the invariant" || !bytes.Contains(p.Stack, []byte("HandleDatagram")) {
				t.Errorf("Err: %v", h.Err())
			}
		})
	})
}

func TestStartErrors(t *testing.T) {
	forEachLoop(t, func(t *testing.T, cfg Config) {
		h := start(t, cfg, &echo{})
		files := descriptors(t)
		for _, tc := range []struct {
			name  string
			edit  func(*Config)
			class error
		}{
			{"datagram address taken", func(c *Config) { c.Transport.Bind = h.Addr() }, ErrBind},
			{"client address taken", func(c *Config) { c.Listen = h.ListenAddrs() }, ErrBind},
			{"not our address", func(c *Config) { c.Listen = []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:4803")} }, ErrBind},
			{"no address", func(c *Config) { c.Transport.Bind = netip.AddrPort{} }, ErrConfig},
			{"negative", func(c *Config) { c.MaxSessions = -1 }, ErrConfig},
			{"empty path", func(c *Config) { c.Unix = []string{""} }, ErrConfig},
		} {
			c := cfg
			tc.edit(&c)
			if _, err := Start(c, buildEcho); !errors.Is(err, tc.class) {
				t.Errorf("%s: %v, want %v", tc.name, err, tc.class)
			}
		}
		want := errors.New("no such daemon")
		if _, err := Start(cfg, func(Boot) (Machine, error) { return nil, want }); !errors.Is(err, want) {
			t.Errorf("build error: %v", err)
		}
		if n := descriptors(t); n != files {
			t.Errorf("%d descriptors, before %d", n, files)
		}
	})
}

// TestSocketForbidden: where this user may not make a socket the error names the path once, and another way.
func TestSocketForbidden(t *testing.T) {
	if text := listener.IfForbidden(fs.ErrNotExist, advice.Bind); !text.IsZero() {
		t.Errorf("of what does not exist: %q", text)
	}
	text := listener.IfForbidden(fmt.Errorf("bind: %w", fs.ErrPermission), advice.Bind).String()
	if text != "; this user cannot create files in that directory: choose another path with --bind" {
		t.Errorf("%q", text)
	}
	cfg := local(LoopAuto)
	path := filepath.Join(t.TempDir(), strings.Repeat("x", 200)) // too long for a socket's path, also for root
	cfg.Unix = []string{path}
	_, err := Start(cfg, buildEcho)
	if !errors.Is(err, ErrBind) || strings.Count(err.Error(), path) != 1 {
		t.Errorf("%v", err)
	}
}

// The builder of the machine learns whether runs of datagrams are sent as one.
func TestBootSegments(t *testing.T) {
	forEachLoop(t, func(t *testing.T, cfg Config) {
		for path, want := range map[transport.Path]bool{transport.PathSegment: true, transport.PathBatch: false, transport.PathSingle: false, transport.PathAuto: false} {
			if path == transport.PathAuto && cfg.Loop == LoopEpoll {
				continue // what that is depends on the system
			}
			cfg.Transport.Path = path
			var boot Boot
			h, err := Start(cfg, func(b Boot) (Machine, error) {
				boot = b
				return buildEcho(b)
			})
			if errors.Is(err, transport.ErrPath) {
				t.Logf("%v: %v", path, err)
				continue
			}
			if err != nil {
				t.Fatal(err)
			}
			if boot.Segments != want {
				t.Errorf("path %v: Segments = %v, want %v", path, boot.Segments, want)
			}
			h.Close()
		}
	})
}

func TestUnixSocketFile(t *testing.T) {
	forEachLoop(t, func(t *testing.T, cfg Config) {
		path := filepath.Join(testcluster.ShortDir(t), "4803")
		cfg.Unix, cfg.UnixMode = []string{path}, 0o600

		h := start(t, cfg, &echo{})
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
			t.Fatalf("mode %v, %v", info.Mode(), err)
		}
		_, err := Start(cfg, buildEcho)
		if !errors.Is(err, ErrBind) || !strings.Contains(err.Error(), "another daemon uses this socket") {
			t.Errorf("second daemon: %v", err)
		}
		if err := h.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Lstat(path); err == nil {
			t.Error("the file outlives its daemon")
		}

		// A crashed daemon leaves its file behind.
		dead, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
		if err != nil {
			t.Fatal(err)
		}
		dead.SetUnlinkOnClose(false)
		dead.Close()
		h = start(t, cfg, &echo{})
		c := Connect(t, "unix", path)
		c.Close()

		// The host does not remove another program's file at the socket's path.
		os.Remove(path)
		testtext.WriteFile(t, path, "precious")
		h.Close()
		if b, err := os.ReadFile(path); string(b) != "precious" {
			t.Errorf("the file was touched: %q, %v", b, err)
		}
		if _, err := Start(cfg, buildEcho); !errors.Is(err, ErrBind) || !strings.Contains(err.Error(), "not a socket") {
			t.Errorf("a plain file in the way: %v", err)
		}
	})
}
