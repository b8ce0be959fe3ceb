// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"bytes"
	"context"
	"encoding/hex"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/server/transport"
	"evensong/internal/testing/testcert"
)

func TestVectors(t *testing.T) {
	from := netip.MustParseAddrPort("10.0.0.1:4803")
	const addressed = "00000000000000000000ffff0a000001" + "c312"
	for want, got := range map[string][]byte{
		"45564431" + addressed + "00":         hello{from, "", ""}.append(nil),
		"45564431" + addressed + "026462":     hello{from, "db", ""}.append(nil),
		"45564431" + "03" + addressed:         answer{lacksRing, from, false, ""}.append(nil),
		"45564432" + addressed + "0003613a31": hello{from, "", "a:1"}.append(nil),
		"45564432" + "00" + addressed + "00":  answer{accepted, from, true, ""}.append(nil),
		"0200" + "6869":                       appendFrame(nil, []byte("hi")),
	} {
		if hex.EncodeToString(got) != want {
			t.Errorf("got %x, want %s", got, want)
		}
	}
}

// FuzzHello: a hello or an answer that is read encodes to the same bytes.
func FuzzHello(f *testing.F) {
	f.Add(hello{address(1), "db", ""}.append(nil))
	f.Add(hello{address(1), "", "db.example:4803"}.append(nil))
	f.Add(answer{needsTLS, address(1), false, ""}.append(nil))
	f.Add(answer{accepted, address(1), true, "db.example:4803"}.append(nil))
	f.Add([]byte("GET / HTTP/1.1\r\nHost: example\r\n\r\n"))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := bytes.NewReader(b)
		if h, err := readHello(r); err == nil && !bytes.Equal(h.append(nil), b[:len(b)-r.Len()]) {
			t.Fatalf("hello %+v", h)
		}
		r.Reset(b)
		if a, err := readAnswer(r); err == nil && !bytes.Equal(a.append(nil), b[:len(b)-r.Len()]) {
			t.Fatalf("answer %+v", a)
		}
	})
}

// FuzzStream writes any bytes to a port in pieces. If they begin with a hello of the ring, the port passes on the
// datagrams that a naive parser finds, and otherwise none.
func FuzzStream(f *testing.F) {
	start := hello{from: address(7)}.append([]byte{FirstByte})
	f.Add(slices.Concat(start, appendFrame(nil, []byte("one")), emptyFrame, appendFrame(nil, []byte("two")), []byte{9}), 3)
	f.Add(appendFrame(appendFrame(start, make([]byte, packet.MaxDatagram+1)), make([]byte, packet.MaxDatagram)), 5000)
	f.Add([]byte{FirstByte, recordHandshake, 3, 1}, 1)
	f.Fuzz(func(t *testing.T, b []byte, piece int) {
		var want []received
		r := bytes.NewReader(bytes.TrimPrefix(b, []byte{FirstByte}))
		if h, err := readHello(r); err == nil && b[0] == FirstByte && h.service == "" {
			isValid := false
			for i, rest := 0, b[len(b)-r.Len():]; len(rest) >= 2 && (isValid || i < proofFrames); i++ {
				n := int(rest[0]) | int(rest[1])<<8
				if len(rest) < 2+n {
					break
				}
				if n > 0 && n <= packet.MaxDatagram {
					want = append(want, received{h.from, string(rest[2 : 2+n])})
					isValid = isValid || rest[2] != '?'
				}
				rest = rest[2+n:]
			}
		}
		inBubble(t, func(t *testing.T, n *network) {
			e := n.start(1)
			c, _ := n.dial(t.Context(), address(7), e.addr)
			defer c.Close()
			watch(c)
			for part := range slices.Chunk(b, max(piece, 1)) {
				_, _ = c.Write(part)
			}
			pass(0)
			if got := e.take(); !slices.Equal(got, want) {
				t.Fatalf("got %d datagrams, want %d", len(got), len(want))
			}
		})
	})
}

// TestCutAtEachByte: the receiver gets only whole datagrams, in order, and the next stream begins cleanly.
func TestCutAtEachByte(t *testing.T) {
	for _, hasTLS := range []bool{false, true} {
		inBubble(t, func(t *testing.T, n *network) {
			var options []option
			if hasTLS {
				options = append(options, withTLS(t, tlsOf(nil, testcert.New(t))))
			}
			var left atomic.Int64 // bytes until the cut; negative: none comes
			left.Store(-1)
			a := n.start(1, append(options, withConns(func(_ string, c net.Conn) net.Conn {
				return hooked{c, func(b []byte) (int, error) {
					if room := left.Load(); room >= 0 && left.Add(-int64(len(b))) < 0 {
						_, _ = c.Write(b[:room])
						return int(room), c.Close()
					}
					return c.Write(b)
				}}
			}))...)
			b := n.start(2, options...)
			texts := []string{"first", "second", "third"}
			for cut := int64(0); left.Load() < 0; cut++ {
				a.send(b.addr, "before")
				pass(time.Second)
				b.take()
				left.Store(cut)
				for _, text := range texts {
					a.send(b.addr, text)
					pass(0)
				}
				isWhole := left.Load() >= 0
				left.Store(-1)
				pass(time.Second)
				a.send(b.addr, "after")
				pass(0)
				rest := append(slices.Clone(texts), "after")
				for _, d := range b.take() {
					i := slices.Index(rest, d.text)
					if i < 0 {
						t.Fatalf("TLS %v, cut at %d: got %q", hasTLS, cut, d.text)
					}
					rest = rest[i+1:]
				}
				if len(rest) > 0 {
					t.Fatalf("TLS %v, cut at %d: the next stream does not work: %+v", hasTLS, cut, a.state(b.addr))
				}
				if isWhole {
					return
				}
			}
		})
	}
}

// TestDialHangs: a dial that waits for its context delays no other address, and is repeated.
func TestDialHangs(t *testing.T) {
	inBubble(t, func(t *testing.T, n *network) {
		a := n.start(1, func(cfg *Config, _ *RingConfig) {
			dial := cfg.Dial
			cfg.Dial = func(ctx context.Context, to string) (net.Conn, error) {
				if to == address(3).String() {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return dial(ctx, to)
			}
		})
		b := n.start(2)
		long := []byte(strings.Repeat("x", 1000))
		for range 1000 {
			a.sendAll(packet.Send{To: []netip.AddrPort{address(3), b.addr}, Bytes: long})
			pass(dialTimeout / 400)
		}
		s := a.state(address(3))
		if got := len(b.take()); got != 1000 || s.Dials != 2 || s.Last.Fault != FaultSilent || s.QueuedBytes > dialBytes {
			t.Fatalf("the healthy daemon has %d datagrams; the other: %+v", got, s)
		}
	})
}

// TestLinksAreBounded: answers to invented addresses close no stream, and their links are forgotten.
func TestLinksAreBounded(t *testing.T) {
	// With several processors, the race detector of Go 1.26 often crashes in this bubble, which has many timers.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	inBubble(t, func(t *testing.T, n *network) {
		a, b := n.start(1), n.start(2)
		late := n.start(3)
		a.send(b.addr, "x")
		pass(0)
		for i := range 2 * maxLinks {
			a.send(address(100+i), "x")
		}
		a.send(late.addr, "x")
		pass(0)
		if len(a.ring.links) > maxLinks || len(late.take()) != 1 || a.state(b.addr).Dials != 1 {
			t.Fatalf("%d links; to a daemon: %+v", len(a.ring.links), a.state(b.addr))
		}
		for range 2 {
			pass(linkIdle + time.Second)
			a.send(b.addr, "x")
		}
		if len(a.ring.links) != 2 {
			t.Fatalf("%d links stay", len(a.ring.links))
		}
	})
}

// TestSlowOwner: a reader waits for its owner with bounded memory, and loses nothing that the dialer has queued.
func TestSlowOwner(t *testing.T) {
	inBubble(t, func(t *testing.T, n *network) {
		a, b := n.start(1), n.start(2)
		a.send(b.addr, "x")
		pass(0)
		b.mu.Lock()
		b.isDeaf = true
		b.mu.Unlock()
		for range 64 {
			a.send(b.addr, strings.Repeat("x", 32<<10))
			pass(time.Millisecond)
		}
		if s := a.state(b.addr); s.QueuedBytes < 2<<20-inboxBytes-2*chunkBytes {
			t.Fatalf("the receiver has read ahead: %+v", s)
		}
		b.mu.Lock()
		b.isDeaf = false
		b.mu.Unlock()
		b.receive()
		pass(time.Millisecond)
		if got := len(b.take()); got != 65 {
			t.Fatalf("%d datagrams", got)
		}
	})
}

func TestLongFramesAreCounted(t *testing.T) {
	out, long := appendDatagrams(nil, appendFrame(nil, make([]byte, packet.MaxDatagram+1)), transport.Datagram{})
	if len(out) != 0 || long != 1 {
		t.Fatalf("%d datagrams, %d counted", len(out), long)
	}
}

func TestScope(t *testing.T) {
	scope := func(text string) (s Scope) {
		for word := range strings.FieldsSeq(text) {
			s = append(s, netip.MustParseAddrPort(word))
		}
		return s
	}
	for _, row := range []struct{ daemons, listen, shared, union string }{
		{"0.0.0.0:1 [::]:1", "[::]:1", "[::]:1", "[::]:1"},
		{"0.0.0.0:1 [::]:1", "127.0.0.1:1 [::]:2", "127.0.0.1:1", "[::]:1"},
		{"10.0.0.1:1", "[::]:1", "[::]:1", "[::]:1"},
		{"10.0.0.1:1", "10.0.0.1:1 127.0.0.1:1", "10.0.0.1:1 127.0.0.1:1", "10.0.0.1:1 127.0.0.1:1"},
		{"10.0.0.1:1", "127.0.0.1:1 [::]:1", "", "10.0.0.1:1"},
		{"0.0.0.0:1", "[::1]:1 10.0.0.1:1", "[::1]:1 10.0.0.1:1", "0.0.0.0:1 [::1]:1"},
		{"0.0.0.0:1", "[::]:2", "", "0.0.0.0:1"},
		{"127.0.0.1:0", "127.0.0.1:0", "", "127.0.0.1:0"},
	} {
		daemons := scope(row.daemons)
		shared := daemons.Sharing(scope(row.listen))
		if union := daemons.Union(shared); !slices.Equal(shared, scope(row.shared)) || !slices.Equal(union, scope(row.union)) {
			t.Errorf("%+v: shared %v, union %v", row, shared, union)
		}
	}
}
