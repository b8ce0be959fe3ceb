// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"context"
	"io"
	"net"
	"net/netip"
	"testing"
)

// A daemon on UDP takes a hello for an old client's handshake. Other replies show no daemon.
func TestReplyOfPortForClients(t *testing.T) {
	for reply, want := range map[string]Fault{"\xf9": FaultUDP, "\xf9\xf9": FaultNoDaemon, "H": FaultNoDaemon} {
		dial := func(context.Context, string) (net.Conn, error) {
			here, there := net.Pipe()
			go func() {
				defer there.Close()
				_, _ = there.Read(make([]byte, 100))
				_, _ = io.WriteString(there, reply)
			}()
			return here, nil
		}
		p := NewPort(Config{Dial: dial, Addr: netip.MustParseAddrPort("127.0.0.1:1")})
		failure := p.Probe(t.Context(), netip.MustParseAddrPort("127.0.0.1:2")).Failure
		p.Close()
		if failure == nil || failure.Fault != want {
			t.Errorf("reply %q: %+v, want the fault %s", reply, failure, want)
		}
	}
}
