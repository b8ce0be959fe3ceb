// SPDX-License-Identifier: Apache-2.0

package control

import (
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"go.uber.org/goleak"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/node"
	"evensong/internal/server/host"
	"evensong/internal/server/transport"
	"evensong/internal/testing/testwait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// start runs a daemon with its control.
func start(t *testing.T, loop host.LoopKind) (*host.Host, *Control) {
	t.Helper()
	at := netip.MustParseAddrPort("127.0.0.1:0")
	cfg := host.Config{Name: "a", Loop: loop, Transport: transport.Config{Bind: at}, Listen: []netip.AddrPort{at}}
	cfg.Slack = testwait.Slack
	c, err := New(&Config{}, &cfg)
	if err != nil {
		t.Fatal(err)
	}
	cfg.Open = c.Open
	h, err := host.Start(cfg, func(b host.Boot) (host.Machine, error) {
		return node.New(node.Config{Me: evs.ProcID{Name: "a", Inc: b.Incarnation}, Accelerated: true}, b.Rand, 0)
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { h.Close() })
	return h, c
}

// TestDrain: a drain closes the listeners, and connected clients go on. The daemon leaves when the last client has
// disconnected, or when the time is over.
func TestDrain(t *testing.T) {
	for name, loop := range map[string]host.LoopKind{"usual loop": host.LoopAuto, "portable loop": host.LoopPortable} {
		for _, timeout := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				h, c := start(t, loop)
				client, err := net.Dial("tcp", h.ListenAddrs()[0].String())
				if err != nil {
					t.Fatal(err)
				}
				defer client.Close()
				testwait.Until(t, func() bool { return h.Stats().Sessions.Load() == 1 }, "the client is connected")
				if err := c.Drain(t.Context(), time.Hour); err != nil {
					t.Fatal(err)
				}
				testwait.Until(t, func() bool {
					other, err := net.Dial("tcp", h.ListenAddrs()[0].String())
					if err == nil {
						other.Close()
					}
					return err != nil
				}, "new clients are refused")
				if d := c.draining(); d == nil || d.Sessions < 1 || d.Remaining <= 0 {
					t.Errorf("state %+v", d)
				}
				if timeout {
					_ = c.Drain(t.Context(), 0) // another deadline
					go func() { _, _ = io.ReadAll(client); client.Close() }()
				} else {
					client.Close()
				}
				end, err := c.Drained(t.Context())
				if err != nil || !end.Over || timeout != (end.CutOff > 0 && len(end.Names) > 0) {
					t.Errorf("%+v, %v", end, err)
				}
				<-h.Done()
				if err := h.Err(); err != nil {
					t.Error(err)
				}
			})
		}
	}
}
