// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"evensong/internal/proto/packet"
	"evensong/internal/testing/testwait"
)

// TestRefused: the kernel reports which address has refused a datagram, and others still get theirs.
func TestRefused(t *testing.T) {
	for _, addr := range []string{"127.0.0.1:0", "[::1]:0", "[::]:0"} {
		a, gone := openBatch(t, bindTo(addr)), openBatch(t, bindTo(addr))
		lives := openBatch(t, bindTo(addr))
		to := func(b *Batch) netip.AddrPort {
			at := b.LocalAddr()
			if at.Addr().IsUnspecified() {
				at = netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), at.Port())
			}
			return at
		}
		closed := to(gone)
		if err := gone.Close(); err != nil {
			t.Fatal(err)
		}
		for n := range 3 {
			a.Send([]packet.Send{{To: []netip.AddrPort{closed}, Bytes: []byte("x")}})
			fds := []unix.PollFd{{Fd: int32(a.FDs()[0]), Events: unix.POLLIN}}
			patience := int(time.Until(testwait.Deadline()).Milliseconds())
			if _, err := unix.Poll(fds, patience); err != nil || fds[0].Revents&unix.POLLERR == 0 {
				t.Fatalf("%s: poll: %v, events %x", addr, err, fds[0].Revents)
			}
			a.Send([]packet.Send{{To: []netip.AddrPort{to(lives)}, Bytes: []byte("y")}})
			if got := a.Refused(0); !slices.Equal(got, []netip.AddrPort{closed}) {
				t.Errorf("%s, packet %d: %v refused, want %v", addr, n, got, closed)
			}
			if ds, err := a.Receive(0); err != nil || len(ds) > 0 {
				t.Errorf("%s: received %v, %v", addr, ds, err)
			}
		}
		got := 0
		testwait.Until(t, func() bool {
			got += len(all(t, lives))
			return got == 3
		}, "three datagrams at ", addr)
	}
}
