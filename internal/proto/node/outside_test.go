// SPDX-License-Identifier: Apache-2.0

package node

import (
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/session"
	"evensong/internal/sim/virtual"
)

// TestStorageFails: a daemon whose disk accepts no ring number can join no configuration. After a few seconds it closes
// its clients, and tells new ones the reason. When the disk works again, it serves clients.
func TestStorageFails(t *testing.T) {
	for _, r := range []struct {
		name   string
		broken disk
	}{{"full", diskFull}, {"hangs", diskHangs}} {
		t.Run(r.name, func(t *testing.T) {
			c := newTunedCluster(t, func(cfg *Config) { cfg.Stable, cfg.Membership.StoreAhead = true, -1 }, "a", "b")
			original, native := c.connect(0, "x", true), c.dialNative(0, "y")
			c.disk = r.broken
			c.side[1] = 1 // the other daemon is gone, so a new configuration is needed
			c.Pass(2 * time.Second)
			if is, unserved := c.nodes[0].m.Unstored(); !is || unserved || original.closed {
				t.Fatalf("after two seconds: unstored %t, unserved %t, client closed %t; want only the first", is, unserved, original.closed)
			}
			c.Pass(3 * time.Second)
			for _, k := range []*testConn{original, native.testConn} {
				if !k.closed || k.reason != session.ReasonStorage.String() {
					t.Errorf("a client is not closed because of the disk (closed %t, %q)", k.closed, k.reason)
				}
			}
			k := c.dial(0)
			c.send(k, []byte{4, 4, 0, 1, 1, 'z'})
			if want := frame.ErrRejectQuota; len(k.got) != 1 || k.got[0] != want.Byte() || !k.closed {
				t.Errorf("a new client got % x (closed %t), want one byte: %v", k.got, k.closed, want)
			}

			late := &nativeConn{testConn: c.dial(0), asm: frame.NativeAssembly{Limit: frame.MaxNativeBody}}
			c.send(late.testConn, (&frame.NativeHello{User: "late", Program: "test"}).Append(nil))
			told := c.bodies(late)
			if info, fault := frame.ParseNativeClose(told[len(told)-1].b); fault != frame.NativeFine || info.Code != frame.ErrConnectionClosed || info.Reason != "storage" {
				t.Errorf("a new client of our own protocol is told %+v", info)
			}

			c.disk = diskWorks
			c.after(0)
			c.side[1] = 0
			c.Pass(5 * time.Second)
			again := c.connect(0, "x", true)
			c.send(again, frame.AppendJoin(nil, "#x#a", "g"))
			c.Pass(100 * time.Millisecond)
			if views := c.messages(again); len(views) != 1 || len(c.nodes[0].m.Configuration().Members) != 2 {
				t.Errorf("with a disk that works a new client got %d views in %v, want one with both daemons", len(views), c.nodes[0].m.Configuration())
			}
		})
	}
}

// TestSecondOfName: a daemon whose name is in use refuses clients with this reason until the other daemon is gone.
func TestSecondOfName(t *testing.T) {
	c := newTunedCluster(t, func(*Config) {}, "a", "b")
	c.nodes, c.Hosts, c.side = append(c.nodes, nil), append(c.Hosts, nil), append(c.side, 0)
	peers := []netip.AddrPort{virtual.Address(0), virtual.Address(1)}
	m := c.boot(2, Config{Me: evs.ProcID{Name: "a", Inc: 5}, Cluster: "test", Peers: peers}, rand.New(rand.NewPCG(1, 7)))
	c.Pass(4 * time.Second)
	k := c.dial(2)
	c.send(k, []byte{4, 4, 0, 1, 1, 'z'})
	if want := frame.ErrRejectQuota; len(k.got) != 1 || k.got[0] != want.Byte() || k.reason != session.ReasonName.String() {
		t.Errorf("a client got % x (%s), want one byte: %v", k.got, k.reason, want)
	}
	c.Hosts[0] = nil
	c.side[0] = 1
	c.Pass(4 * time.Second)
	c.connect(2, "x", true)
	if conf := m.Configuration(); conf == nil || len(conf.Members) != 2 {
		t.Errorf("when the other is gone, the configuration is %v", conf)
	}
}
