// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"context"
	"net"
	"net/netip"
	"time"
)

// connectTimeout limits TCP's handshake. Older kernels repeat it after 1 s and then only after 3 s, which would prolong
// a partition. A new dial begins at once.
const connectTimeout = 2 * time.Second

// DialTCP returns the Config.Dial for plain TCP. source returns the local address for a receiver, or an invalid one if
// the kernel chooses.
func DialTCP(source func(to netip.AddrPort) netip.Addr) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, address string) (net.Conn, error) {
		to, err := netip.ParseAddrPort(address)
		if err != nil {
			return nil, err
		}
		d := net.Dialer{Timeout: connectTimeout}
		from := source(to)
		isBehindProxy := from.IsLoopback() && !to.Addr().IsLoopback()
		if from.IsValid() && from.Is4() == to.Addr().Is4() && !isBehindProxy {
			d.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0))
		}
		return d.DialContext(ctx, "tcp", address)
	}
}
