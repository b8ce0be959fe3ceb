// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"context"
	"net"
	"net/netip"
	"runtime"
	"testing"
	"time"

	"evensong/internal/testing/testwait"
)

func TestFault(t *testing.T) {
	c, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	to := c.LocalAddr().(*net.UDPAddr).AddrPort()
	short, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if got := Fault(short, to.Addr(), to, []byte("x")); got != "" {
		t.Errorf("an address that is silent: %q", got)
	}
	c.Close()
	if runtime.GOOS != "linux" {
		return
	}
	long := testwait.Context(t)
	for _, from := range []netip.Addr{{}, netip.IPv4Unspecified(), netip.IPv6Unspecified(), to.Addr()} {
		if got := Fault(long, from, to, []byte("x")); got != FaultRefused {
			t.Errorf("a closed port, asked from %v: %q", from, got)
		}
	}
}
