// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/session"
)

// smallCluster has one daemon with 64 MiB: 16 for queues, and 8 for incomplete messages.
func smallCluster(t *testing.T) *cluster {
	return newTunedCluster(t, func(cfg *Config) {
		cfg.Memory = 64 << 20
		cfg.MessageBytes = 1 << 20
	}, "a")
}

func (c *cluster) measure(mebibytes int64) {
	c.nodes[0].m.HandleMemoryUse(c.Now, mebibytes<<20, &c.nodes[0].fx)
	c.after(0)
}

// A queue within its share ends only if the daemon lacks the memory. A quarter of the share always stays.
func TestShortageEndsLongQueue(t *testing.T) {
	c := smallCluster(t)
	sender := c.dialNative(0, "sender")
	pause := func(name string, megabytes int) *nativeConn {
		k := c.dialNative(0, name)
		k.deaf = true
		for range megabytes {
			c.send(sender.testConn, castNative(0, evs.Agreed, make([]byte, 1_000_000), frame.PrivateName(name, "a")))
			c.Pass(50 * time.Millisecond)
		}
		return k
	}
	long := pause("long", 6)
	short := pause("short", 1)
	c.measure(47)
	if long.closed {
		t.Fatal("SHORTAGE: a session ends although the daemon has memory")
	}
	c.measure(60)
	if long.reason != session.ReasonCrowded.String() || short.closed {
		t.Fatalf("SHORTAGE: the long queue ended with %q, and the short one with %q", long.reason, short.reason)
	}
	c.measure(10)
	if pause("later", 7).closed {
		t.Error("SHORTAGE: the share stays small after the shortage")
	}
}

// Senders wait earlier while the memory is tight, and their messages finish.
func TestShortageDelaysSenders(t *testing.T) {
	c := smallCluster(t)
	c.measure(40)
	var senders []*longSender
	for i := range 20 {
		senders = append(senders, c.longSender(fmt.Sprint("s", i), 500_000))
		c.sendNext(senders[i], 2*piece)
	}
	held := c.nodes[0].m.unfinished.bytes
	if held > 2<<20 {
		t.Errorf("SHORTAGE: incomplete messages hold %d bytes", held)
	}
	for range 30 {
		for _, s := range senders {
			c.sendNext(s, len(s.unsent))
		}
		c.Pass(roundTime)
	}
	for _, s := range senders {
		c.wantReceipt(s)
	}
}
