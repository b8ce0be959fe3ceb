// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// Joins, probes and Commit tokens of many daemons are longer than a path may carry. They arrive all the same, and the
// configuration lasts.
func TestLongJoinsOnPathsThatDropThem(t *testing.T) {
	for seed := range testseed.Of(t, 1, 3) {
		const n, last = 18, 17
		c := newCluster(t, seed, n)
		dropped := 0
		c.Carries = func(from, to int) int {
			switch {
			case from == to, seed%3 == 2 && to != last, seed%3 == 0 && from != last, from != last && to != last:
				return 1 << 16
			}
			dropped++
			return 1372
		}
		c.startAll(100 * time.Millisecond)
		t.Log(c.within(6*time.Second, "start", func() bool { return c.together(c.all()...) }))
		c.Pass(time.Second)
		installs := len(c.nodes[last].installs)
		c.Pass(5 * time.Second)
		if k := len(c.nodes[last].installs) - installs; k > 0 || dropped == 0 {
			t.Errorf("seed %d: %d configurations in 5 s, %d datagrams on limited paths", seed, k, dropped)
		}
	}
}

// Some paths carry less than the Joins of seven daemons, which form one ring all the same. Joins grow with each daemon
// that their sender hears of, so each limit stops them at another stage.
func TestJoinsOnVeryShortPaths(t *testing.T) {
	testlong.Test(t, "a long simulation")
	paths := map[string]func(from, to int) bool{
		"from one daemon": func(from, _ int) bool { return from == 0 },
		"to one daemon":   func(_, to int) bool { return to == 0 },
		"both ways":       func(from, to int) bool { return from == 0 || to == 0 },
		"one link":        func(from, to int) bool { return from+to == 1 },
		"two sites":       func(from, to int) bool { return from%2 != to%2 },
		"all":             func(_, _ int) bool { return true },
	}
	for name, isShort := range paths {
		bound := 10 * time.Second // the simulator allows this for LIVE-1
		if name == "all" {
			bound *= 3 // rows arrive only after others have aged
		}
		for _, limit := range []int{shortPart, 537, 562} {
			t.Run(fmt.Sprintf("%s/%d", name, limit), func(t *testing.T) {
				for seed := range testseed.Of(t, 1, 20) {
					c := newCluster(t, seed, 7)
					c.Carries = func(from, to int) int {
						if isShort(from, to) {
							return limit
						}
						return 1 << 16
					}
					c.startAll(time.Second)
					c.within(bound, "LIVE-1", func() bool { return c.together(c.all()...) })
					c.Pass(bound + 5*time.Second - c.Now)
					if !c.together(c.all()...) {
						t.Error("LIVE-1: the daemons are apart again")
					}
				}
			})
		}
	}
}

// A path that needs short parts gets them for packets of any length.
func TestShortPartsOfLongPacket(t *testing.T) {
	m := startedCluster(t, 2, nil).nodes[0].m
	r := m.table.Rows[1]
	m.sender.routes.Of(r).inShortParts = true
	var fx Effects
	m.sender.sendLong(r.SpokeAt, []netip.AddrPort{r.Addr}, make([]byte, 2*packet.BaseDatagram), packet.KindJoin, &fx)
	isLong := func(s packet.Send) bool { return len(s.Bytes) > shortPart }
	if len(fx.Sends) == 0 || slices.ContainsFunc(fx.Sends, isLong) {
		t.Errorf("the packet leaves in %d datagrams, which are not all short", len(fx.Sends))
	}
}
