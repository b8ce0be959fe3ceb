// SPDX-License-Identifier: Apache-2.0

package conformance

import (
	"context"
	"flag"
	"fmt"
	"io"
	"iter"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/node"
	"evensong/internal/server/host"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testwait"
)

// workers is how many cases run at a time; they wait for answers most of the time.
const workers = 16

// shared are the daemons that cases have in common: one with the usual event loop, one with the portable one.
var shared struct {
	usual, portable *server
	noIPv6          error
}

// A server is a daemon and where it listens.
type server struct {
	name    string
	host    *host.Host
	tcp     netip.AddrPort
	tcp6    netip.AddrPort // invalid if there is no IPv6
	unix    string
	witness *witness
}

func (s *server) addr(socket string) (network, addr string) {
	switch socket {
	case "unix":
		return "unix", s.unix
	case "tcp6":
		return "tcp6", s.tcp6.String()
	}
	return "tcp4", s.tcp.String()
}

// startServer starts a daemon alone. Set changes the configuration, if not nil.
func startServer(name, dir string, set func(*host.Config, *node.Config)) (*server, error) {
	s := &server{name: name, unix: filepath.Join(dir, name)}
	hc := host.Config{Listen: []netip.AddrPort{netip.MustParseAddrPort("127.0.0.1:0")}, Unix: []string{s.unix}}
	hc.Transport.Bind = netip.MustParseAddrPort("127.0.0.1:0")
	if shared.noIPv6 == nil {
		hc.Listen = append(hc.Listen, netip.MustParseAddrPort("[::1]:0"))
	}
	nc := node.Config{Me: evs.ProcID{Name: name}, Cluster: name, Accelerated: true}
	hc.Slack = testwait.Slack
	nc.Slack = testwait.Slack
	nc.Session.AuthTimeout = 2 * patience // its refusal must not pass for the one that a test expects
	if set != nil {
		set(&hc, &nc)
	}
	var err error
	s.host, err = host.Start(hc, func(b host.Boot) (host.Machine, error) {
		nc.Me.Inc = b.Incarnation
		return node.New(nc, b.Rand, 0)
	})
	if err != nil {
		return nil, err
	}
	s.tcp = s.host.ListenAddrs()[0]
	if shared.noIPv6 == nil {
		s.tcp6 = s.host.ListenAddrs()[1]
	}
	return s, nil
}

// start starts a daemon for one test.
func start(t *testing.T, name string, set func(*host.Config, *node.Config)) *server {
	t.Helper()
	dir := testcluster.ShortDir(t)
	s, err := startServer(name, dir, set)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.host.Close(); err != nil {
			t.Errorf("the daemon %s: %v", name, err)
		}
	})
	return s
}

func TestMain(m *testing.M) {
	status, err := runAll(m)
	if err == nil {
		err = goleak.Find()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		status = 1
	}
	os.Exit(status)
}

func runAll(m *testing.M) (status int, err error) {
	if l, err := net.Listen("tcp6", "[::1]:0"); err != nil {
		shared.noIPv6 = err
		fmt.Fprintln(os.Stderr, "CONFORMANCE OVER IPv6 IS NOT TESTED: this machine has none:", err)
	} else {
		l.Close()
	}
	dir, err := os.MkdirTemp(testcluster.ShortBase(), "conf")
	if err != nil {
		return 1, err
	}
	defer os.RemoveAll(dir)
	for _, s := range []struct {
		to   **server
		name string
		loop host.LoopKind
	}{{&shared.usual, "usual", host.LoopAuto}, {&shared.portable, "portable", host.LoopPortable}} {
		*s.to, err = startServer(s.name, dir, func(hc *host.Config, _ *node.Config) { hc.Loop = s.loop })
		if err != nil {
			return 1, err
		}
		defer (*s.to).host.Close()
		if (*s.to).witness, err = newWitness(*s.to); err != nil {
			return 1, err
		}
		defer (*s.to).witness.close()
	}
	// Parallel tests mostly wait for the token timeout, so more of them run at once than there are processors.
	if err := flag.Set("test.parallel", "8"); err != nil {
		return 1, err
	}
	return m.Run(), nil
}

// waysPerShort leaves three ways to a plain go test: the portable loop, split bytes at a Unix socket, and IPv6.
const waysPerShort = 3

// ways are the ways in which each case runs.
func ways() []way {
	all := []way{
		{"portable", false}, {"portable", true}, {"unix", false}, {"unix", true}, {"tcp", false}, {"tcp", true},
	}
	if shared.noIPv6 == nil {
		all = append(all, way{"tcp6", false}, way{"tcp6", true})
	}
	return all
}

// run runs cases in several ways each, several at a time.
func run(t *testing.T, chosen iter.Seq2[int, way], cases []testCase) {
	t.Helper()
	seen := map[string]bool{}
	var wg sync.WaitGroup
	turns := make(chan struct{}, workers)
	for _, tc := range cases {
		if seen[tc.name] || tc.cites == "" {
			t.Errorf("%s: two cases of this name, or no place cited", tc.name)
		}
		seen[tc.name] = true
		for _, w := range chosen {
			turns <- struct{}{}
			wg.Go(func() {
				defer func() { <-turns }()
				s := shared.usual
				if w.socket == "portable" {
					s = shared.portable
				}
				t.Run(tc.name+"/"+w.String(), func(t *testing.T) { converse(t, s, w, tc) })
			})
		}
	}
	wg.Wait()
}

// converse runs a case, and sees to the witness.
func converse(t *testing.T, s *server, w way, tc testCase) {
	c := &conversation{T: t, way: w, server: s, n: conversations.Add(1)}
	if s.witness != nil {
		s.witness.beside(1)
		defer s.witness.beside(-1)
	}
	defer func() {
		if t.Failed() {
			t.Logf("the case cites %s", tc.cites)
		}
		if s.witness != nil {
			ctx, cancel := context.WithTimeout(context.Background(), patience)
			defer cancel()
			if err := s.witness.beat(ctx); err != nil {
				t.Errorf("the witness: %v", err)
			}
		}
	}()
	tc.run(c)
}

// A witness is a pair of clients that talk while cases run at their daemon. They must get each message and nothing
// else.
type witness struct {
	a, b net.Conn
	done chan struct{}

	mu     sync.Mutex
	change sync.Cond // of cases or closed
	cases  int       // that run
	closed bool
	rcvd   int // messages
	err    error
	news   chan struct{} // closed and replaced with each message
}

// witnessPause is between two messages of a witness.
const witnessPause = time.Millisecond

func newWitness(s *server) (*witness, error) {
	w := &witness{news: make(chan struct{}), done: make(chan struct{})}
	w.change.L = &w.mu
	var err error
	if w.a, err = s.openPlain("witness-a"); err != nil {
		return nil, err
	}
	if w.b, err = s.openPlain("witness-b"); err != nil {
		return nil, err
	}
	// The receiver first sends a message to itself: when it returns, the receiver has its place in the group.
	b := "#witness-b#" + s.name
	m := frame{typ: agreed, name: b, groups: []string{b}}
	if _, err := w.b.Write(slicesJoin(frame{typ: join, name: b, groups: []string{"witness"}}.bytes(), m.bytes())); err != nil {
		return nil, err
	}
	if err := hear(w.b, m.delivered()); err != nil {
		return nil, err
	}
	go w.talk("#witness-a#" + s.name)
	return w, nil
}

// openPlain opens a session without notices that belongs to no conversation.
func (s *server) openPlain(user string) (net.Conn, error) {
	c, err := net.Dial("tcp4", s.tcp.String())
	if err != nil {
		return nil, err
	}
	for _, step := range []struct{ say, hear []byte }{
		{connect(user, 0), list("NULL")}, {choice("NULL"), accept("#" + user + "#" + s.name)},
	} {
		if _, err := c.Write(step.say); err != nil {
			return nil, err
		}
		if err := hear(c, step.hear); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// hear reads exactly these bytes.
func hear(c net.Conn, want []byte) error {
	_ = c.SetReadDeadline(time.Now().Add(patience))
	got := make([]byte, len(want))
	if n, err := io.ReadFull(c, got); err != nil {
		return fmt.Errorf("%w: %s", err, differ(got[:n], want))
	}
	if string(got) != string(want) {
		return fmt.Errorf("wrong bytes: %s", differ(got, want))
	}
	return nil
}

func (w *witness) talk(me string) {
	defer close(w.done)
	for i := 0; ; i++ {
		m := frame{typ: []uint32{reliable, fifo, agreed, safe}[i%4], name: me, groups: []string{"witness"}, hint: hint(int16(i)), data: fmt.Append(nil, "all is well ", i)}
		_, err := w.a.Write(m.bytes())
		if err == nil {
			err = hear(w.b, m.delivered())
		}
		w.mu.Lock()
		w.rcvd, w.err = i+1, err
		close(w.news)
		w.news = make(chan struct{})
		for w.cases == 0 && !w.closed {
			w.change.Wait()
		}
		closed := w.closed
		w.mu.Unlock()
		if err != nil || closed {
			return
		}
		time.Sleep(witnessPause)
	}
}

// beside changes the number of cases that run.
func (w *witness) beside(cases int) {
	w.mu.Lock()
	w.cases += cases
	w.mu.Unlock()
	w.change.Signal()
}

// beat waits for a message that was sent after now.
func (w *witness) beat(ctx context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for until := w.rcvd + 2; w.rcvd < until; {
		if w.err != nil {
			return w.err
		}
		news := w.news
		w.mu.Unlock()
		select {
		case <-news:
		case <-ctx.Done():
		}
		w.mu.Lock()
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return w.err
}

func (w *witness) close() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.change.Signal()
	<-w.done
	w.a.Close()
	w.b.Close()
}
