// SPDX-License-Identifier: Apache-2.0

package node

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/replica"
	"evensong/internal/sim/virtual"
)

// newSite returns hosts without daemons.
func newSite(t *testing.T, hosts int) *cluster {
	c := &cluster{Network: virtual.NewNetwork(1, hosts), t: t, nodes: make([]*testNode, hosts)}
	c.Delay = 100 * time.Microsecond
	return c
}

// startMember starts a daemon without a file on host i.
func (c *cluster) startMember(i int, name, voters string, peers ...int) {
	me := evs.ProcID{Name: name, Inc: evs.Incarnation(c.Rand.Uint64() | 1)}
	cfg := Config{Me: me, Cluster: "test", NewCluster: true}
	cfg.DataVoters = strings.Fields(voters)
	cfg.Started = 1e9
	for _, p := range peers {
		cfg.Peers = append(cfg.Peers, virtual.Address(p))
	}
	c.boot(i, cfg, rand.New(rand.NewPCG(1, uint64(i))))
}

// wantMembers fails unless node i is in a ring with these daemons, and has their data.
func (c *cluster) wantMembers(i int, want string) {
	c.t.Helper()
	state := c.nodes[i].m.replica.State()
	if got := c.members(i); got != "["+want+"]" || state != replica.StateStarted {
		c.t.Fatalf("STRANGERS: node %d has the members %s, want %s; its replica is in state %v", i, got, want, state)
	}
}

// The stored voters keep a cluster apart also where the configuration has none.
func TestNeighborClusterStaysApart(t *testing.T) {
	c := newSite(t, 4)
	c.startMember(0, "a", "a")
	c.startMember(1, "b", "", 0, 2)
	c.Pass(2 * time.Second)
	c.Hosts[0] = nil
	c.Pass(2 * time.Second)
	c.startMember(2, "x", "x", 1)
	c.startMember(3, "y", "", 2)
	c.Pass(3 * time.Second)
	c.wantMembers(3, "x y")
	strangers := c.nodes[1].m.Status(c.Now).Strangers
	if len(strangers) != 1 || strangers[0].Name != "x" || strangers[0].Addr != virtual.Address(2) {
		t.Errorf("b has the strangers %v", strangers)
	}
	isWarning := func(text string) bool { return strings.Contains(text, "another cluster") }
	if n := len(c.shown) - len(slices.DeleteFunc(c.shown, isWarning)); n != 2 {
		t.Errorf("%d warnings, want one at each of the two daemons", n)
	}
}

// A daemon with the first list of voters joins a cluster whose voters have all been replaced.
func TestFirstListOfVotersStillJoins(t *testing.T) {
	c := newSite(t, 3)
	change := func(f func(*replica.Machine, string, *replica.Effects) error, name string) {
		n := c.nodes[1]
		if err := f(n.m.replica, name, &n.m.rfx); err != nil {
			t.Fatal(err)
		}
		n.m.finish(c.Now, &n.fx)
		c.after(1)
		c.Pass(time.Second)
	}
	c.startMember(0, "a", "a")
	c.startMember(1, "b", "", 0)
	c.Pass(2 * time.Second)
	change((*replica.Machine).AddVoter, "b")
	change((*replica.Machine).RemoveVoter, "a")
	c.Hosts[0] = nil
	c.startMember(2, "c", "a z", 1)
	c.Pass(3 * time.Second)
	c.wantMembers(2, "b c")
}

func TestNodeStoresKnownVoters(t *testing.T) {
	c := newTunedCluster(t, func(cfg *Config) {
		cfg.DataVoters = []string{"a", "b"}
		cfg.Stable = true
	}, "a", "b", "c")
	c.Pass(time.Second)
	known := c.nodes[0].known
	var addrs []netip.AddrPort
	for _, v := range known.Addrs {
		addrs = append(addrs, v.Addr)
	}
	hasNames := slices.Equal(known.Past, []packet.NameHash{packet.HashName("a"), packet.HashName("b")})
	if known.Family == 0 || !hasNames || !slices.Equal(addrs, []netip.AddrPort{virtual.Address(1)}) {
		t.Errorf("a stores %+v", known)
	}
}
