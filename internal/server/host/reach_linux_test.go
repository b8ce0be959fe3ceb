// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/proto/node"
	"evensong/internal/proto/path"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
)

// TestGroupAddress: three real daemons on this host with a broadcast address. 127.255.255.255 is the broadcast address
// of the loopback network and reaches all. 127.0.0.255 looks like one and reaches no daemon, so tokens arrive, but
// packets to that address do not. Clients exchange messages in both cases, and the daemons stay together.
func TestGroupAddress(t *testing.T) {
	testport.NeedAddrs(t, "127.0.0.2", "127.0.0.3")
	t.Parallel()
	for _, r := range []struct {
		addr   string
		reach  path.Reach
		silent time.Duration // time until the log has its messages
		line   string
	}{
		{"127.255.255.255", path.ReachAll, 0, "the multicast or broadcast address reaches all daemons"},
		{"127.0.0.255", path.ReachLacks, 20 * time.Second,
			"the multicast or broadcast address does not reach all daemons"},
	} {
		t.Run(r.addr, func(t *testing.T) {
			testlong.Case(t, r.silent > 0, "20 s of traffic")
			t.Parallel()
			text := fmt.Sprintf("Spread_Segment %s:%d { a 127.0.0.1  b 127.0.0.2  c 127.0.0.3 }\n", r.addr, testport.Addr(t).Port())
			// The log waits for 20 token timeouts. With more frequent probes, a short stall would end the ring.
			if r.silent > 0 {
				text += "TokenTimeout = 1000\nLookupTimeout = 400\n"
			} else {
				text += "TokenTimeout = 5000\n"
			}
			daemons := startRing(t, text, "a", "b", "c")
			var conns []*client.Conn
			for _, d := range daemons {
				conns = append(conns, d.join("room"))
			}
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			reach := func(d *filed) (g path.GroupStatus) {
				d.look(func(m *node.Machine) { g = m.Status(0).Ring.Group })
				return g
			}
			var before []uint64
			for _, d := range daemons {
				before = append(before, installs(d))
			}
			// Rounds of messages of some packets, until the log must be complete.
			for end, n := time.Now().Add(r.silent), 0; n < 20 || time.Now().Before(end); n++ {
				if n >= 20 {
					time.Sleep(10 * time.Millisecond) // leaves the processors to other tests
				}
				// A membership change may drop messages, so it ends the round. The number of changes is bounded below.
				want, changes := map[string]bool{}, installs(daemons...)
				for i, c := range conns {
					body := fmt.Sprintf("%d of %d ", n, i) + strings.Repeat("x", 5000)
					want[body] = true
					if err := c.Multicast(ctx, []client.Service{client.Agreed, client.Safe}[n%2], 0, []byte(body), "room"); err != nil {
						t.Fatal(err)
					}
				}
				for i, c := range conns {
					got := map[string]bool{}
					for len(got) < len(want) {
						wait, cancel := context.WithTimeout(ctx, time.Second)
						e, err := c.Next(wait)
						cancel()
						if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
							if installs(daemons...) != changes {
								break
							}
						} else if err != nil {
							t.Fatalf("round %d: client %d has %d of %d messages: %v\n%s", n, i, len(got), len(want), err, daemons[i].log)
						}
						if m, ok := e.(*client.Message); ok && want[string(m.Data)] {
							got[string(m.Data)] = true
						}
					}
				}
			}
			for i, d := range daemons {
				testwait.Until(t, func() bool { return reach(d).Reach == r.reach }, r.reach, d.log)
				// A ring that data cannot turn on ends with each token timeout. A busy machine may lose one.
				if n := installs(d) - before[i]; n > 2 {
					t.Errorf("%d more configurations\n%s", n, d.log)
				}
				d.awaitLog(r.line)
			}
			sent := daemons[0].host.Stats().Transport.GroupSends.Load()
			if used := sent > 60; used != (r.reach == path.ReachAll) {
				t.Errorf("%d datagrams to %s", sent, r.addr)
			}
		})
	}
}
