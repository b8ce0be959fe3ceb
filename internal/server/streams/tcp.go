// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"context"
	"net"
	"net/netip"
	"syscall"
	"time"
)

// connectTimeout limits TCP's handshake. Older kernels repeat it after 1 s and then only after 3 s, which would prolong
// a partition. A new dial begins at once.
const connectTimeout = 2 * time.Second

// DialTCP returns the Config.Dial for plain TCP. source returns the local address for a receiver, or an invalid one if
// the kernel chooses.
func DialTCP(source func(to netip.AddrPort) netip.Addr) DialFunc {
	return dialTCP(source, func(syscall.RawConn) {})
}

// DialShortTCP is DialTCP for Config.DialShort. It returns nil if the system cannot limit segments.
func DialShortTCP(source func(to netip.AddrPort) netip.Addr) DialFunc {
	if !canLimitSegments {
		return nil
	}
	return dialTCP(source, limitSegments)
}

// dialTCP calls tune before and after TCP's handshake. Linux needs a limit before it, and announces it to the other
// end. macOS and the BSDs accept it only afterwards, for their own segments.
func dialTCP(source func(to netip.AddrPort) netip.Addr, tune func(syscall.RawConn)) DialFunc {
	return func(ctx context.Context, address string) (net.Conn, error) {
		d := net.Dialer{Timeout: connectTimeout}
		d.Control = func(_, _ string, socket syscall.RawConn) error {
			tune(socket)
			return nil
		}
		if to, err := netip.ParseAddrPort(address); err == nil { // for a host name, the kernel chooses
			from := source(to)
			isBehindProxy := from.IsLoopback() && !to.Addr().IsLoopback()
			if from.IsValid() && from.Is4() == to.Addr().Is4() && !isBehindProxy {
				d.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0))
			}
		}
		c, err := d.DialContext(ctx, "tcp", address)
		if err != nil {
			return nil, err
		}
		socket, err := c.(*net.TCPConn).SyscallConn()
		if err == nil {
			tune(socket)
		}
		return c, nil
	}
}
