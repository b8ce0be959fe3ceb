// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
)

// Streams makes the connections between the members of a cluster. An embedded member gets one from Daemon.Streams of
// package daemon, and [ListenTCP] returns one with a port of its own. Implement it to use your program's port, TLS or
// tunnel instead.
type Streams interface {
	// Listener accepts the connections of the other members. Its Addr is the address that they dial.
	net.Listener
	// Dial connects to the Addr of another member.
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// ListenTCP returns Streams that listen at a TCP address, such as "10.0.0.1:4900". The other members dial advertise,
// which may have a host name. If it is empty, they dial the address of the listener, which must then name one host.
func ListenTCP(address, advertise string) (Streams, error) {
	if advertise != "" {
		host, port, err := net.SplitHostPort(advertise)
		if err != nil || host == "" || port == "" {
			return nil, fmt.Errorf("the advertised address %q needs the form HOST:PORT", advertise)
		}
	}
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	advertise = cmp.Or(advertise, l.Addr().String())
	err = checkDialable(advertise)
	if err != nil {
		_ = l.Close()
		return nil, fmt.Errorf("listen at %q: %w", address, err)
	}
	return &tcpStreams{l, tcpAddress(advertise)}, nil
}

// checkDialable refuses an address that stands for all interfaces.
func checkDialable(address string) error {
	a, err := netip.ParseAddrPort(address)
	if err == nil && a.Addr().IsUnspecified() {
		return fmt.Errorf("other members cannot dial %s; listen at one address, or advertise one", address)
	}
	return nil
}

type tcpStreams struct {
	net.Listener
	advertised tcpAddress
}

func (s *tcpStreams) Addr() net.Addr { return s.advertised }

func (s *tcpStreams) Dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// A tcpAddress is a [net.Addr] that may have a host name.
type tcpAddress string

func (tcpAddress) Network() string  { return "tcp" }
func (a tcpAddress) String() string { return string(a) }
