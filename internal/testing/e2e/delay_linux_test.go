// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/cli/latency"
	"evensong/internal/testing/testcluster"
)

// delay replaces the cables by links that carry each frame after d.
func (n *network) delay(d time.Duration) {
	n.t.Helper()
	for _, host := range n.Hosts {
		n.check(testcluster.IP(host, "link del e0\n"))
	}
	err := n.Delay(d, latency.Nap)
	if errors.Is(err, testcluster.ErrNoDevice) {
		n.t.Skip("NOT RUN: ", err)
	}
	n.check(err)
}

// barSafe is how much longer a lone Safe message may take than an Agreed one if the round trip takes 2 ms.
const barSafe = 3 * time.Millisecond

// TestSafeOverDelay: on links with a delay, a lone Safe message takes little longer than an Agreed one, at its own
// daemon and at the others. With more daemons than processors, their processor time counts as well, so the bar is for
// three. The simulator's script safe-one-round-trip tests nine daemons.
func TestSafeOverDelay(t *testing.T) {
	cables(t)
	conns := makeCluster(t, 3, true).far()
	names := []string{
		"Agreed: its daemon", "Agreed: the last daemon", "Safe: its daemon", "Safe: the last daemon",
		"difference: its daemon", "difference: the last daemon",
	}
	measured(t, names, []time.Duration{0, 0, 0, 0, barSafe, barSafe}, func(run int) []time.Duration {
		lone(t, conns, run, client.Agreed) // the token then rests at this daemon
		a, b := least(t, conns, run, client.Agreed)
		x, y := least(t, conns, run, client.Safe)
		return []time.Duration{a, b, x, y, x - a, y - b}
	})
}

// far starts the daemons of a cluster, one way a millisecond apart, and returns a client of each. All are
// members of the group "far", and receive no views.
func (c *cluster) far() []*client.Conn {
	c.t.Helper()
	c.net.delay(time.Millisecond)
	c.started()
	conns := make([]*client.Conn, len(c.daemons))
	for i, d := range c.daemons {
		conn, err := client.Dial(c.t.Context(), "unix:"+d.socket(), client.WithMembership(false))
		if err != nil {
			c.t.Fatal(err)
		}
		c.t.Cleanup(conn.Abort)
		if err := conn.Join(c.t.Context(), "far"); err != nil {
			c.t.Fatal(err)
		}
		conns[i] = conn
	}
	time.Sleep(time.Second)
	return conns
}

// least is the least of several times of lone: the others tell how busy this machine is.
func least(t *testing.T, conns []*client.Conn, run int, service client.Service) (own, last time.Duration) {
	own, last = time.Hour, time.Hour
	for range 4 {
		x, y := lone(t, conns, run, service)
		own, last = min(own, x), min(last, y)
	}
	return own, last
}

// lone sends one message on an idle ring. It returns the time until the client of its own daemon has it, and until all
// have it.
func lone(t *testing.T, conns []*client.Conn, run int, service client.Service) (own, last time.Duration) {
	t.Helper()
	time.Sleep(time.Duration(100+37*run%70) * time.Millisecond)
	from := run % len(conns)
	took := make([]time.Duration, len(conns))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	begin := time.Now()
	if err := conns[from].Multicast(ctx, service, 0, []byte("x"), "far"); err != nil {
		t.Fatal(err)
	}
	var receivers sync.WaitGroup
	for i, conn := range conns {
		receivers.Go(func() {
			if _, err := conn.Next(ctx); err != nil {
				t.Errorf("a message does not arrive; have the daemons lost each other? %v", err)
			}
			took[i] = time.Since(begin)
		})
	}
	if receivers.Wait(); t.Failed() {
		t.FailNow()
	}
	return took[from], slices.Max(took)
}
