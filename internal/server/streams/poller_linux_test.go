// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"evensong/internal/proto/packet"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testwait"
)

// onLoopback starts an end on TCP. Only the test calls its Receive, which reads the sockets itself.
func onLoopback(t *testing.T, options ...option) (e *end, ep int) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var release func()
	t.Cleanup(func() { release() })
	anySource := func(netip.AddrPort) netip.Addr { return netip.Addr{} }
	manual := func(_ *Config, ring *RingConfig) { ring.Wake = func() {} }
	e = newEnd(t, Config{Addr: l.Addr().(*net.TCPAddr).AddrPort(), Dial: DialTCP(anySource)}, append(options, manual))
	ep, release, err = e.ring.Poll()
	if err != nil {
		t.Fatal(err)
	}
	e.Serve(Entrance{Listener: l})
	return e, ep
}

// connect returns when a datagram has passed.
func connect(t *testing.T, from, to *end) {
	testwait.Until(t, func() bool {
		if !from.state(to.addr).IsUp {
			from.send(to.addr, "dial")
		}
		to.receive()
		return from.state(to.addr).IsUp
	})
	from.send(to.addr, "first")
	testwait.Until(t, func() bool {
		to.receive()
		got := to.take()
		return len(got) > 0 && got[len(got)-1].text == "first"
	})
}

// TestPolledStreams sends bursts that overflow the kernel's buffers, so that direct and queued writes alternate.
func TestPolledStreams(t *testing.T) {
	for name, options := range map[string][]option{"plain": nil, "TLS": {withTLS(t, tlsOf(nil, testcert.New(t)))}} {
		t.Run(name, func(t *testing.T) {
			a, _ := onLoopback(t, options...)
			b, ep := onLoopback(t, options...)
			connect(t, a, b)
			_ = a.ring.links[b.addr].stream.Load().tcp().SetWriteBuffer(64 << 10)
			rnd := rand.New(rand.NewPCG(1, 2))
			for burst := range 4 {
				var want []string
				for i := range 100 {
					want = append(want, fmt.Sprint(burst, i, strings.Repeat("x", rnd.IntN(packet.MaxDatagram-10)>>rnd.IntN(3))))
					a.send(b.addr, want[i])
				}
				for len(want) > 0 {
					ready := []unix.PollFd{{Fd: int32(ep), Events: unix.POLLIN}}
					testwait.Until(t, func() bool { // an owner calls Receive only for these reasons
						n, _ := unix.Poll(ready, 10)
						return n > 0 || b.ring.HasWoken()
					})
					b.receive()
					for _, d := range b.take() {
						if d.text != want[0] {
							t.Fatalf("got %.20q with %d bytes, want %.20q with %d", d.text, len(d.text), want[0], len(want[0]))
						}
						want = want[1:]
					}
				}
			}
			a.Close()
			testwait.Until(t, func() bool {
				b.receive()
				return b.ring.admitted.Load() == 0
			})
			if len(b.ring.poller.streams) != 0 || b.ring.pool.Lent() != 0 {
				t.Fatalf("%d descriptors and %d buffers stay", len(b.ring.poller.streams), b.ring.pool.Lent())
			}
		})
	}
}

// TestMergeByArrival: the predecessor's stream is ready first, but its token has arrived after another daemon's data.
func TestMergeByArrival(t *testing.T) {
	predecessor, _ := onLoopback(t)
	other, _ := onLoopback(t)
	b, _ := onLoopback(t)
	connect(t, predecessor, b)
	connect(t, other, b)
	// An empty frame can follow the data, and the kernel needs a moment until it stamps arrivals.
	for range 20 {
		predecessor.send(b.addr, "early")
		other.send(b.addr, "data")
		predecessor.send(b.addr, "token")
		var got []received
		testwait.Until(t, func() bool {
			b.receive()
			got = append(got, b.take()...)
			return len(got) == 3
		})
		if got[2].text == "token" {
			return
		}
	}
	t.Fatal("STR-9: the token always overtakes")
}
