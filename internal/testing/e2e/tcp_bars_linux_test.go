// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"os"
	"testing"
	"time"

	"evensong/client"
)

const (
	barReturn    = 1500 * time.Millisecond // from the end of a partition to the common view
	barLinkShare = 0.7
)

// tcpBars skips a test that measures TCP for a long time, unless it was requested.
func tcpBars(t *testing.T) {
	t.Helper()
	cables(t)
	if os.Getenv("EVENSONG_E2E_TCP") != "bars" {
		t.Skip("NOT RUN: EVENSONG_E2E_TCP=bars runs it")
	}
}

// singleSegments makes a host send each TCP segment as a packet of its own, as on a wire.
func (n *network) singleSegments(i int) {
	n.must("", "ip", "-n", n.ns(i), "link", "set", "e0", "gso_max_segs", "1")
}

// Each host loses 1 % of the packets that arrive. That costs no lock. Without proxies, it costs at most two view
// changes. A proxy's sockets repair losses more slowly, so there the changes are only reported.
func TestTCPBarLoss(t *testing.T) {
	tcpBars(t)
	span := time.Duration(number(t, "EVENSONG_E2E_MINUTES", 10)) * time.Minute
	directAndProxied(t, func(t *testing.T, c *tcpCluster) {
		c.started()
		k := c.startContest(50*time.Millisecond, c.daemons...)
		term := k.awaitHolder(nil)
		for _, d := range c.daemons {
			c.net.singleSegments(d.i)
			stage{cluster: c.cluster}.drop(d, `iifname "e0" numgen random mod 100 < 1 counter drop`, udpLost)
		}
		began := time.Now()
		time.Sleep(span)
		if term.ctx.Err() != nil {
			t.Errorf("the program at %s has lost its lock", term.at.name)
		}
		if c.proxies == nil {
			c.wantViewChanges(began, 2)
		}
		t.Logf("%d view changes in %v; the longest pause of writes is %v; stalls: %v", c.viewChanges(began), span,
			max(k.writes[0].gap(began), k.writes[1].gap(began), k.writes[2].gap(began)), c.stalls(began))
		k.finish()
		for _, d := range c.daemons {
			lost := d.countedPackets()
			t.Logf("%s has lost %s packets", d.name, lost)
			if lost == "0" {
				t.Error("the rule for the loss has no effect")
			}
		}
	})
}

// TCP's back-off does not prolong a partition.
func TestTCPBarReturn(t *testing.T) {
	tcpBars(t)
	c := newTCPCluster(t, 3)
	c.started()
	for _, span := range []time.Duration{time.Second, 3 * time.Second, 10 * time.Second} {
		name := fmt.Sprint("TCP: common view after a partition of ", span)
		measured(t, []string{name}, []time.Duration{barReturn}, func(run int) []time.Duration {
			d := c.daemons[run%len(c.daemons)]
			time.Sleep(3 * time.Second) // so that no daemon counts as flapping
			// The addition varies the phase of the dials.
			end := time.Now().Add(span + time.Duration(run%5)*170*time.Millisecond)
			c.net.split(d.i)
			c.awaitWithout(d)
			time.Sleep(time.Until(end))
			c.net.split()
			return []time.Duration{c.settled(20 * time.Second)}
		})
	}
}

// A kill pauses writes for less time than the bar of all failures, on each transport.
func TestTCPBarKill(t *testing.T) {
	tcpBars(t)
	for _, transport := range []string{"udp", "tcp", "haproxy"} {
		t.Run(transport, func(t *testing.T) {
			c := newTCPCluster(t, 3)
			if transport == "haproxy" {
				c.addProxies()
			} else {
				for _, d := range c.daemons {
					d.useTransport(transport)
				}
			}
			c.started()
			k := c.startContest(2*time.Millisecond, c.daemons[0])
			name := transport + ": pause of writes after a kill"
			measured(t, []string{name}, []time.Duration{barFailure}, func(run int) []time.Duration {
				d := c.daemons[1+run%2]
				time.Sleep(time.Second)
				began := time.Now()
				d.kill()
				k.awaitWrites()
				pause := k.writes[0].gap(began)
				c.restart(d)
				return []time.Duration{pause}
			})
			k.finish()
		})
	}
}

// One client sends to a group. Its host's link carries a copy of each message for each other daemon.
func TestTCPBarSlowLink(t *testing.T) {
	tcpBars(t)
	const bitsPerSecond = 10_000_000
	const messages, size = 4000, 1350
	c := newTCPCluster(t, 3)
	for _, d := range c.daemons {
		c.net.singleSegments(d.i)
		c.net.must("", "tc", "-n", c.net.ns(d.i), "qdisc", "add", "dev", "e0", "root",
			"tbf", "rate", fmt.Sprint(bitsPerSecond), "burst", "4kb", "latency", "100ms")
	}
	c.started()
	began := time.Now()
	for range messages {
		c.members[0].multicast(client.Agreed, 0, size, room)
	}
	c.flow(c.members, time.Minute)
	share := float64((len(c.daemons)-1)*messages*size*8) / time.Since(began).Seconds() / bitsPerSecond
	t.Logf("the messages fill %.0f %% of the link", 100*share)
	if share < barLinkShare {
		t.Errorf("want %.0f %%", 100*barLinkShare)
	}
	c.wantViewChanges(began, 0)
	c.judge(20 * time.Second)
}
