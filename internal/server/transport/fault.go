// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/shared/errno"
)

// Faults of an address that does not answer, as the operating system learns them.
const (
	FaultRefused     = "refused"     // nothing listens at the port, or a firewall rejects datagrams to it
	FaultUnreachable = "unreachable" // no route to the host, or the host is off
	FaultForbidden   = "forbidden"   // a firewall on this host does not let datagrams out
	FaultPort        = "port"        // no fault: there is an answer, to the port that Fault uses
)

// faultInterval is how often Fault sends. Linux reports one refused datagram a second, of all that a host sends.
const faultInterval = 40 * time.Millisecond

// Fault sends a datagram again and again, until the operating system reports a fault of the path, or an answer arrives.
// It returns "" if ctx ends first. from is the local address; unspecified means that the system chooses.
func Fault(ctx context.Context, from netip.Addr, to netip.AddrPort, b []byte) string {
	d := net.Dialer{Control: reportFaults}
	if from = from.Unmap(); from.IsValid() && !from.IsUnspecified() && from.Is4() == to.Addr().Unmap().Is4() {
		d.LocalAddr = net.UDPAddrFromAddrPort(netip.AddrPortFrom(from, 0))
	}
	conn, err := d.DialContext(ctx, "udp", to.String())
	if err != nil {
		return faultOf(err)
	}
	defer conn.Close()
	for ctx.Err() == nil {
		_ = conn.SetReadDeadline(time.Now().Add(faultInterval))
		if _, err = conn.Write(b); err == nil {
			_, err = conn.Read(make([]byte, 1))
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return faultOf(err)
		}
	}
	return ""
}

// Faults is Fault for the datagrams of several addresses, by address. It returns when all faults are known, or after
// limit. from returns the local address for each of them.
func Faults(ctx context.Context, from func(netip.AddrPort) netip.Addr, sends []packet.Send,
	limit time.Duration) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	list := make([]string, len(sends))
	var wg sync.WaitGroup
	for i, s := range sends {
		wg.Go(func() { list[i] = Fault(ctx, from(s.To[0]), s.To[0], s.Bytes) })
	}
	wg.Wait()
	faults := map[string]string{}
	for i, s := range sends {
		faults[s.To[0].String()] = list[i]
	}
	return faults
}

func faultOf(err error) string {
	switch {
	case err == nil:
		return FaultPort
	case errno.Is(err, syscall.EPERM), errno.Is(err, syscall.EACCES):
		return FaultForbidden
	case errno.Is(err, syscall.ECONNREFUSED):
		return FaultRefused
	case errno.Is(err, syscall.EHOSTUNREACH), errno.Is(err, syscall.ENETUNREACH):
		return FaultUnreachable
	}
	return ""
}
