// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// carried is the longest datagram that passes a path made short: IP packets of 1280 bytes and more are lost.
const carried = 1279 - 28

// shorten lets the switch drop long packets to a daemon, without a word to their sender: they go to a cable that ends
// nowhere.
func (n *network) shorten(to int) {
	n.t.Helper()
	n.must("link add null0 type veth peer name null1\nlink set null0 up\nlink set null1 up\n", "ip", "-n", n.sw, "-batch", "-")
	n.must("", "tc", "-n", n.sw, "qdisc", "add", "dev", port(to), "clsact")
	// The length of an IP packet, by its bits: 1280 and 1024 with 256, 1536, and everything from 2048 on, which are
	// runs.
	for i, bits := range []int{0x0500, 0x0600, 0x0800, 0x1000, 0x2000, 0x4000, 0x8000} {
		mask := fmt.Sprintf("%#04x", bits)
		n.must("", "tc", "-n", n.sw, "filter", "add", "dev", port(to), "egress", "protocol", "ip", "prio", strconv.Itoa(100+i),
			"u32", "match", "u16", mask, mask, "at", "2", "action", "mirred", "egress", "redirect", "dev", "null0")
	}
}

// TestLongPacketsLost: the path to d3 begins to drop long packets. Clients have their messages, the daemons stay in one
// configuration, and each that sends says once how long packets may be.
func TestLongPacketsLost(t *testing.T) {
	run := func(t *testing.T, conf string) {
		c := sited(t, conf, 3)
		c.started()
		c.talk(6)
		since := time.Now()
		c.net.shorten(2)
		c.talk(30)
		c.until("d1 and d2 to say how long packets may be", func() bool {
			return !slices.ContainsFunc(c.daemons[:2], func(d *daemon) bool { return len(aboutLengths(d)) == 0 })
		})
		for i, d := range c.daemons {
			want := []string{fmt.Sprintf("do not reach d3; the daemon sends at most %d bytes. Check the MTU of the network", carried)}
			if i == 2 {
				want = nil
			}
			if got := aboutLengths(d); !slices.Equal(got, want) {
				t.Errorf("%s says %q, want %q", d.name, got, want)
			}
		}
		c.wantCalm(since)
		c.judge(20 * time.Second)
	}
	t.Run("multicast", func(t *testing.T) { run(t, "Spread_Segment 239.77.0.3:4803 { d1 %[1]s  d2 %[2]s  d3 %[3]s }\n") })
	t.Run("unicast", func(t *testing.T) {
		run(t, "PacketBytes = 4000\nSpread_Segment unicast:4803 { d1 %[1]s  d2 %[2]s  d3 %[3]s }\n")
	})
}

// aboutLengths returns a daemon's log lines about lengths of packets, without the full one.
func aboutLengths(d *daemon) (out []string) {
	for _, l := range logLines(d.log()) {
		if rest, ok := strings.CutPrefix(l.Msg, "packets of "); ok {
			_, what, _ := strings.Cut(rest, " bytes ")
			out = append(out, what)
		}
	}
	return out
}
