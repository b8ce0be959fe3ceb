// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"fmt"
	"testing"

	"evensong/client"
	"evensong/internal/proto/node"
	"evensong/internal/proto/path"
	"evensong/internal/proto/ring"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
)

// TestLargerPackets: three real daemons on loopback, which carries 64 KB in one piece. Under load their packets grow.
// If the system takes runs of datagrams as one, the daemons use datagrams that must not be fragmented, otherwise
// ordinary ones.
func TestLargerPackets(t *testing.T) {
	testport.NeedAddrs(t, "127.0.0.2", "127.0.0.3")
	t.Parallel()
	for _, r := range []struct {
		path string
		want int
	}{{"segment", 6 * 1472}, {"batch", 22 * 1472}} {
		t.Run(r.path, func(t *testing.T) {
			t.Parallel()
			text := fmt.Sprintf("Spread_Segment unicast:%d { a 127.0.0.1  b 127.0.0.2  c 127.0.0.3 }\nDatagramPath = %s\n", testport.Addr(t).Port(), r.path)
			text += steady
			daemons := startRing(t, text, "a", "b", "c")
			for _, d := range daemons {
				d.awaitProbes()
			}
			c := daemons[1].join("room")
			ctx := testwait.Context(t)
			status := func() (s ring.Status) {
				daemons[1].look(func(m *node.Machine) { s = m.Status(0).Ring })
				return s
			}
			if s := status(); s.PacketBytes != 1472 || s.Packets != path.PacketsUsual {
				t.Fatalf("before anything was sent: %d bytes, %v", s.PacketBytes, s.Packets)
			}
			body := make([]byte, 100_000)
			for s := status(); s.PacketBytes != r.want || s.Packets != path.PacketsLarger; s = status() {
				if ctx.Err() != nil {
					t.Fatalf("%d bytes, %v; want %d\n%s", s.PacketBytes, s.Packets, r.want, daemons[1].log)
				}
				if err := c.Multicast(ctx, client.Agreed, 0, body, "room"); err != nil {
					t.Fatal(err)
				}
				next[*client.Message](t, c)
			}
		})
	}
}

// awaitProbes waits until the daemon knows that packets of the usual length reach all members. Before that, it sends
// short datagrams one by one.
func (f *filed) awaitProbes() {
	f.t.Helper()
	testwait.Until(f.t, func() (isKnown bool) {
		f.look(func(m *node.Machine) {
			limit := m.Status(0).Ring.Path
			isKnown = limit.Bytes == limit.Full
		})
		return isKnown
	}, "packets of the usual length\n", f.log)
}
