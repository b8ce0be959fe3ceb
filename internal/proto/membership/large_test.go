// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"testing"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/peers"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testmutant"
)

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "TestLargeClusterJoins") }

// While 64 daemons wait for a silent member, their Joins stay below a rate that two cores can read. Nearly all of them
// are one datagram, whatever the length of the facts.
func TestLargeClusterJoins(t *testing.T) {
	testlong.Test(t, "a long simulation")
	const n, perSecond = 64, 40_000
	c := startedCluster(t, n, func(_ int, cfg *Config) { cfg.Facts = make([]byte, packet.MaxFacts) })
	var joins, parts int
	var first, last time.Duration
	c.Drop = func(_, _ int, s *packet.Send) bool {
		if s.Kind == packet.KindJoin {
			joins, last = joins+1, c.Now
			if joins == 2*n*n { // the first proposals differ
				first = c.Now
			}
		} else if s.Kind == packet.KindPart {
			parts++
		}
		return false
	}
	c.kill(5)
	c.within(3*time.Second, "crash", func() bool { return c.together(c.all()...) })
	if parts > joins {
		t.Fatalf("large-length: %d Joins are one datagram, beside %d parts", joins, parts)
	}
	if rate := float64(joins-2*n*n) / (last - first).Seconds(); rate > perSecond {
		t.Errorf("large-rate: %.0f Joins per second", rate)
	}
}

// A daemon that cannot receive forms its ring of one long before the others agree. It must not return before they have
// installed a ring without it, or they would never hold it back (LIVE-6).
func TestLargeClusterWithDeafMember(t *testing.T) {
	c := startedCluster(t, 24, nil)
	c.delayAgreement()
	c.excludeLast(c.nodes[23])
	c.within(3*time.Second, "return", func() bool { return c.together(c.all()...) })
}

// delayAgreement makes the daemons need a few rounds of Joins for the next ring.
func (c *cluster) delayAgreement() {
	end := c.Now + 70*time.Millisecond
	c.Drop = func(from, to int, _ *packet.Send) bool { return from == 1 && to == 0 && c.Now < end }
}

// excludeLast lets d suspect the last daemon, and requires that the next ring lacks one member.
func (c *cluster) excludeLast(d *daemon) {
	c.t.Helper()
	begin, last := c.Now, len(c.nodes)-1
	d.suspect(c.nodes[last])
	c.within(time.Second, "next ring", func() bool { return c.installsSince(0, begin) > 0 })
	if members := c.nodes[0].m.table.Members.Len(); members != last {
		c.t.Errorf("LIVE-6: the next ring has %d members", members)
	}
}

// The others may miss the deaf daemon's Join and probes. They then notice its absence by the token timeout (LIVE-6).
func TestDeafMemberLeavesUnheard(t *testing.T) {
	const n = 5
	c := startedCluster(t, n, nil)
	deaf, begin := c.nodes[n-1], c.Now
	c.Drop = func(from, _ int, _ *packet.Send) bool { return from == n-1 && c.Now < begin+deaf.m.timers.Stall }
	c.excludeLast(deaf)
	c.within(3*time.Second, "return", func() bool { return c.together(c.all()...) })
}

// A deaf daemon stays out for the slowest token timeout, even if the others need it for a quorum, because groups need
// no quorum.
func TestDeafMemberReturn(t *testing.T) {
	const slowest = 1500 * time.Millisecond
	for _, n := range []int{2, 3} {
		c := startedCluster(t, n, func(i int, cfg *Config) {
			if i == 0 {
				cfg.TokenTimeout = slowest
			}
		})
		deaf := c.nodes[n-1]
		deaf.suspect(deaf)
		c.Pass(slowest)
		if c.together(c.all()...) {
			t.Errorf("LIVE-6: %d daemons: the deaf one is back before the token timeout", n)
		}
		c.within(3*time.Second, "return", func() bool { return c.together(c.all()...) })
	}
}

// The first attempt succeeds although every eighth daemon loses each new Commit token.
func TestLargeClusterLosesCommit(t *testing.T) {
	testlong.Test(t, "a long simulation")
	c := startedCluster(t, 64, nil)
	type hop struct {
		from   int
		second bool
	}
	lostAt := map[hop]time.Duration{}
	c.Drop = func(from, _ int, _ *packet.Send) bool {
		a := c.nodes[from].m.attempt
		if a == nil || from%8 != 1 {
			return false
		}
		h := hop{from, a.second}
		if lostAt[h] == 0 {
			lostAt[h] = c.Now
		}
		return lostAt[h] == c.Now
	}
	before := c.nodes[0].ring.Seq
	c.kill(5)
	c.within(10*time.Second, "large-commit", func() bool { return c.together(c.all()...) })
	if attempts := c.nodes[0].ring.Seq - before; attempts != 1 || len(lostAt) != 16 {
		t.Errorf("large-commit: %d attempts, with %d lost tokens", attempts, len(lostAt))
	}
}

// One link passes only Joins and probes. The ring forms without one of its ends (LIVE-7).
func TestLargeClusterLinkWithoutTokens(t *testing.T) {
	testlong.Test(t, "a long simulation")
	const n = 24
	for _, sender := range []int{12, n - 1} {
		c := startedCluster(t, n, nil)
		c.Drop = func(from, to int, s *packet.Send) bool {
			return from == sender && to == (sender+1)%n && s.Kind != packet.KindJoin && s.Kind != packet.KindProbe
		}
		begin := c.Now
		c.kill(5)
		c.within(30*time.Second, "LIVE-7", func() bool { return c.installsSince(0, begin) > 0 })
		if members := c.nodes[0].m.table.Members.Len(); members != n-2 {
			t.Errorf("LIVE-7: the ring has %d members", members)
		}
	}
}

// The veto of a suspected member lasts until the others have agreed on it, although they need several rounds of Joins.
func TestLargeClusterVeto(t *testing.T) {
	const n = 24
	// This back-off is below a round of Joins, as the default is among 128 daemons.
	c := startedCluster(t, n, func(_ int, cfg *Config) { cfg.BackoffMin = 5 * time.Millisecond })
	c.delayAgreement()
	c.excludeLast(c.nodes[3])
}

// A member stays heard although its first probes in a new ring are lost.
func TestLostProbeAfterInstall(t *testing.T) {
	c := startedCluster(t, 24, nil)
	sender, receiver := c.nodes[3], c.nodes[9]
	c.Cut = func(from, to int) bool {
		return from == sender.i && to == receiver.i && sender.m.State() != StateGather
	}
	c.kill(23)
	c.within(2*time.Second, "the change", func() bool { return c.together(c.all()...) })
	m := receiver.m
	r := m.table.Lookup(sender.id.Inc)
	later := receiver.local() + m.timers.Probe
	if !m.hears(later, r) {
		t.Error("LIVE-12: a member counts as unheard before its second probe")
	}
	info := &packet.ProcInfo{Version: r.Version + 1, State: packet.StateGather, RingSeq: m.known}
	m.take(later, r, info, &peers.SlotMap{})
	if !m.hears(later, r) {
		t.Error("LIVE-12: a member counts as unheard as soon as another one reports its new gather")
	}
}

// In a large cluster, a burst of packets with news costs one update of the detector, which comes within the gap. A
// small cluster takes each packet's news at once.
func TestPacketsShareUpdates(t *testing.T) {
	for daemons, want := range map[int]int{peers.LargeAt: 10, 24: 1} {
		c := startedCluster(t, daemons, nil)
		d := c.nodes[0]
		r := d.m.table.Rows[1]
		j := &packet.Join{Level: r.Level, IsTimed: true, Condition: r.Condition, Listed: packet.MakeBits(daemons)}
		slots := peers.NewSlotMap(d.m.table.Order)
		c.Drop = func(_, _ int, _ *packet.Send) bool { return true } // no other news
		d.input(func(now time.Duration, _ *Effects) { d.m.keepPace(now) })
		updates, slowest := 0, d.m.detector.Pace().Slowest
		count := func() {
			if s := d.m.detector.Pace().Slowest; s != slowest {
				updates, slowest = updates+1, s
			}
		}
		d.input(func(now time.Duration, fx *Effects) {
			r.HeardAt = now
			for i := range uint32(10) {
				j.TokenTimeout = 301 + i
				d.m.takeLists(r, j, &slots, fx)
				count()
			}
		})
		c.Pass(d.m.timers.UpdateGap + time.Millisecond)
		count()
		if updates != want || slowest != 310*time.Millisecond {
			t.Errorf("%d daemons: %d updates, want %d; the slowest timeout is %v", daemons, updates, want, slowest)
		}
	}
}
