// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"testing"
	"time"
)

// Rolling restarts lead from a release on UDP through "both" to "tcp" with mutual TLS, and back, while programs write.
func TestTCPSwitch(t *testing.T) {
	t.Parallel()
	old, c := previous(t), newTCPCluster(t, 3)
	key := newKey(t)
	for _, d := range c.daemons {
		d.env = append(d.env, "EVENSONG_CLUSTER_KEY_FILE="+key)
		d.bin = old
		d.useTransport("udp")
	}
	c.started()
	k := c.startContest(10*time.Millisecond, c.daemons...)
	roll := func(program, transport string) {
		for _, d := range c.daemons {
			d.stop()
			d.bin = program
			d.useTransport(transport)
			c.restart(d)
			k.awaitWrites()
		}
	}
	roll("", "both")
	roll("", "tcp")
	wantNoUDP := c.dropUDP()
	k.awaitWrites()
	c.flow(c.members, 20*time.Second)
	wantNoUDP()
	roll(old, "both") // only streams connect the release with the other daemons
	roll(old, "udp")
	k.finish()
	c.judge(20 * time.Second)
}
