// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"net"
	"testing"

	"evensong/client"
	"evensong/internal/server/streams"
	"evensong/internal/testing/testwait"
)

// Connections that have not spoken count against the limit of clients, and lock no daemon out beyond it.
func TestBurstOfClientsAtThePort(t *testing.T) {
	const burst = streams.DefaultGuests + 100
	for _, limit := range []int{burst, 10} {
		cfgs := members(t, 2, func(c *Config) {
			c.Transport, c.Voters = "tcp", nil
			c.MaxSessions = limit
		})
		d := startOnSockets(t.Context(), t, cfgs[0])
		var conns []net.Conn
		for i := range burst {
			c, err := net.Dial("tcp", d.Addr().String())
			if err != nil {
				t.Skipf("this machine allows only %d connections: %v", i, err)
			}
			t.Cleanup(func() { _ = c.Close() })
			conns = append(conns, c)
		}
		startOnSockets(t.Context(), t, cfgs[1])
		waitMembers(t, d, "d0", "d1")
		oldest := client.WithDialFunc(func(context.Context, string, string) (net.Conn, error) { return conns[0], nil })
		c, err := client.Dial(testwait.Context(t), d.Addr().String(), oldest)
		if (err == nil) != (limit == burst) {
			t.Errorf("with a limit of %d clients, the first of %d gets the error %v", limit, burst, err)
		}
		if err == nil {
			_ = c.Close()
		}
	}
}
