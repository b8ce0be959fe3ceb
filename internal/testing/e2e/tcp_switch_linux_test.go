// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"slices"
	"testing"
	"time"

	"evensong/internal/server/seal"
	"evensong/internal/testing/testrelease"
)

// Rolling restarts lead from a release on UDP through "both" to "tcp" with mutual TLS, and back, while programs write.
func TestTCPSwitch(t *testing.T) {
	t.Parallel()
	testrelease.Run(t, testrelease.Since(testrelease.WithSites), func(t *testing.T, commit string) {
		testrelease.Mix(t, commit)
		switchToTCPAndBack(t, commit)
	})
}

func switchToTCPAndBack(t *testing.T, commit string) {
	old, c := released(t, commit), newTCPCluster(t, 3)
	key := []byte(seal.Format(seal.Draw()) + "\n")
	for _, d := range c.daemons {
		d.replaceFile(".secret", key)
		d.env = append(d.env, "EVENSONG_CLUSTER_KEY_FILE="+d.path(".secret"))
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
	if slices.Contains(testrelease.Since(testrelease.WithTCP), commit) {
		roll(old, "both") // only streams connect the release with the other daemons
	} else {
		roll("", "both")
	}
	roll(old, "udp")
	k.finish()
	c.quiesce(20 * time.Second)
	c.judge(true)
}
