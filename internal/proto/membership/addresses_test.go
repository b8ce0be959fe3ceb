// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/sim/virtual"
	"evensong/internal/testing/testseed"
)

// seeded returns a cluster whose daemons know only the address of daemon 0.
func seeded(t *testing.T, seed uint64, n int) *cluster {
	c := newCluster(t, seed, n)
	c.tweak = func(_ int, cfg *Config) { cfg.Peers = []netip.AddrPort{virtual.Address(0)} }
	return c
}

// Daemons that know one common address find each other, in any order of their starts. They find each other again
// without it.
func TestOneSeed(t *testing.T) {
	for seed := range testseed.Of(t, 3, 6) {
		n := 3 + 3*int((seed-1)%6)
		c := seeded(t, 39+seed, n)
		c.Loss = 0.05 * float64((seed-1)%3)
		c.startAll(100 * time.Millisecond)
		t.Log(n, c.within(8*time.Second, "start", func() bool { return c.together(c.all()...) }))
		c.Pass(time.Second)
		c.kill(0)
		c.within(2*time.Second, "without the seed", func() bool { return c.together(c.all()...) })
		c.Cut = halves(n / 2)
		c.Pass(20 * time.Second)
		c.Cut = nil
		t.Log(n, c.within(4*time.Second, "heal without the seed", func() bool { return c.together(c.all()...) }))
	}
}

// Components that have never met know each other from a daemon that both reach: LIVE-4.
func TestHearsayMerges(t *testing.T) {
	for seed := range testseed.Of(t, 2, 6) {
		c := seeded(t, seed, 7)
		// 1 to 3 and 4 to 6 do not reach each other at first.
		c.Cut = func(a, b int) bool { return a > 0 && b > 0 && (a > 3) != (b > 3) }
		c.startAll(100 * time.Millisecond)
		c.Pass(5 * time.Second)
		c.Cut = nil
		t.Log(c.within(4*time.Second, "merge", func() bool { return c.together(c.all()...) }))
	}
}

// lie is a Join of a stranger that names a number of daemons at an address.
func lie(named int, at func(i int) netip.AddrPort, heard bool) (j *packet.Join, length int) {
	j = &packet.Join{State: packet.StateGather, TokenTimeout: 250, ProbeInterval: 200}
	for i := range named + 1 {
		p := packet.ProcInfo{ID: evs.ProcID{Name: fmt.Sprintf("x%d", i), Inc: evs.Incarnation(7000 + i)}, State: packet.StateGather, Version: 1, Heard: packet.MakeBits(named + 1)}
		if i > 0 {
			p.Addr = at(i)
		}
		for k := range named + 1 {
			if heard {
				p.Heard.Set(k)
			}
		}
		j.Procs = append(j.Procs, p)
	}
	j.Proposal, j.Listed = packet.MakeBits(named+1), packet.MakeBits(named+1)
	b := packet.AppendJoin(make([]byte, packet.HeaderSize), j)
	return j, len(b)
}

// One datagram brings an address that has never answered at most as many bytes as the datagram has; with a list of
// daemons, none.
func TestLyingLists(t *testing.T) {
	victim := netip.MustParseAddrPort("10.99.0.1:7")
	for _, named := range []int{0, 1, 2, 10, 200} {
		for _, listed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d named, list %v", named, listed), func(t *testing.T) {
				c := newCluster(t, 1, 3)
				c.tweak = func(_ int, cfg *Config) {
					if cfg.Facts = []byte(strings.Repeat("f", 500)); listed {
						cfg.Listed = []string{"d00", "d01", "d02"}
					}
				}
				c.form(0, 2*time.Second)
				j, length := lie(named, func(i int) netip.AddrPort {
					if i%2 == 1 {
						return victim // several names for one address
					}
					return netip.AddrPortFrom(victim.Addr(), uint16(1000+i))
				}, true)
				j.Length = length
				from := netip.MustParseAddrPort("10.99.0.2:7")
				c.nodes[0].input(func(now time.Duration, fx *Effects) { c.nodes[0].m.HandleJoin(now, from, false, j, fx) })
				c.Pass(20 * time.Second)
				if got := c.outside[from]; got > length {
					t.Errorf("a stranger that sent %d bytes gets %d", length, got)
				}
				// Each daemon may send this number of bytes: the first the length of the datagram, the two others once
				// the addresses in its Joins.
				total := 0
				for a, n := range c.outside {
					if a != from {
						total += n
					}
				}
				if total > 3*max(length, 2000) || listed && total > 0 {
					t.Errorf("%d bytes go to addresses that were named in %d", total, length)
				}
				if !c.together(0, 1, 2) {
					t.Error("the daemons are not together any more")
				}
			})
		}
	}
}

// An unlisted daemon never acknowledges a roster. Its bytes pay for rosters or for introductions, but not for both.
func TestCreditCountsOnce(t *testing.T) {
	c := newCluster(t, 1, 1)
	c.tweak = func(_ int, cfg *Config) { cfg.Listed = names(0) }
	c.form(0, 2*time.Second)
	d, from, arrived := c.nodes[0], netip.MustParseAddrPort("10.99.0.2:7"), 0
	for i := range uint64(20) {
		j, length := lie(2, func(int) netip.AddrPort { return netip.AddrPort{} }, true)
		j.Procs[0].Version, j.Length = 1+i, length
		d.input(func(now time.Duration, fx *Effects) { d.m.HandleJoin(now, from, false, j, fx) })
		if i == 0 {
			p := &packet.Roster{Version: 1, To: d.id.Inc, Name: j.Procs[0].ID.Name}
			d.input(func(now time.Duration, fx *Effects) { d.m.HandleRoster(now, from, j.Procs[0].ID.Inc, 0, p, fx) })
		}
		c.Pass(400 * time.Millisecond)
		if arrived += length; c.outside[from] > arrived || len(d.m.table.Order) == 1 {
			t.Fatalf("ADDRESSES: %d bytes for %d, with %d rows", c.outside[from], arrived, len(d.m.table.Order))
		}
	}
}

// An address that answers for a daemon of a ring must show it before packets for that daemon go there.
func TestAddressMustAnswer(t *testing.T) {
	c := seeded(t, 1, 3)
	c.form(0, 2*time.Second)
	d := c.nodes[0]
	victim := netip.MustParseAddrPort("10.99.0.1:7")
	j, _ := lie(0, nil, true)
	j.Procs[0].ID, j.Procs[0].Version, j.Length = c.nodes[1].id, 1<<40, 110
	d.input(func(now time.Duration, fx *Effects) { d.m.HandleJoin(now, victim, true, j, fx) })
	if slices.Contains(d.m.sender.targets(), victim) {
		t.Error("Joins go to an address that has shown nothing")
	}
	c.Pass(time.Second)
	if got := c.outside[victim]; got > 110 {
		t.Errorf("%d bytes go there", got)
	}
}

// A daemon does not repeat the list of a stranger. Its Joins would grow, and some paths drop long packets.
func TestLiesAreNotRepeated(t *testing.T) {
	c := settled(t, 1, 3)
	j, length := lie(40, func(int) netip.AddrPort { return netip.MustParseAddrPort("10.99.0.1:7") }, true)
	j.Length = length
	d := c.nodes[0]
	d.input(func(now time.Duration, fx *Effects) {
		d.m.HandleJoin(now, netip.MustParseAddrPort("10.99.0.2:7"), false, j, fx)
	})
	c.Pass(500 * time.Millisecond)
	for i, d := range c.nodes {
		if n := len(d.m.sender.fresh(d.local())); n > 4 {
			t.Errorf("the Joins of d%02d name %d daemons, want at most the three members and the stranger", i, n)
		}
	}
}
