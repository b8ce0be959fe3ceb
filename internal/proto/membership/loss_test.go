// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testseed"
)

// A daemon that loses half of its packets leaves the others in peace, whichever way it loses them. It returns when its
// link is sound again.
func TestLossyDaemon(t *testing.T) {
	for seed := range testseed.Of(t, 3, 30) {
		c := newCluster(t, seed, 5)
		c.form(100*time.Millisecond, 2*time.Second)
		lossy, in, out := int(seed%5), seed%3 != 0, seed%3 != 1
		c.Drop = func(from, to int, _ *packet.Send) bool {
			return (in && to == lossy || out && from == lossy) && c.Rand.IntN(2) == 0
		}
		sound := slices.Delete(c.all(), lossy, lossy+1)
		c.Pass(30 * time.Second) // these rings retransmit no token, so the daemons send few probes
		calm := 0
		for range 100 {
			c.Pass(100 * time.Millisecond)
			if c.together(sound...) {
				calm++
			}
		}
		if calm < 80 {
			t.Errorf("seed %d: LOSSY: the sound daemons were among themselves for %d %% of the time", seed, calm)
		}
		c.Drop = nil
		c.within(5*time.Second, "heal", func() bool { return c.together(c.all()...) })
	}
}

// Each second probe is lost on all links, which would make a single link fail. A slow ring is better than none.
func TestLossEverywhere(t *testing.T) {
	c := listedRing(t, 1, 3)
	c.loseHalf(func(int, int) bool { return true })
	c.Pass(20 * time.Second)
	c.within(0, "LOSSY: together", func() bool { return c.together(c.all()...) })
	since := c.Now
	c.Pass(time.Minute)
	if n := c.installsSince(0, since); n > 0 {
		t.Errorf("LOSSY: %d more configurations, although no link is sound", n)
	}
}

// vetoes counts the links that daemons have given up as lossy.
func (c *cluster) vetoes() (n int) {
	for _, d := range c.nodes {
		for _, note := range d.notes {
			if note.Reason == ReasonLossy {
				n++
			}
		}
	}
	return n
}

// Introductions go out only as credit allows, so their versions have gaps on a link that loses nothing.
func TestIntroductionsShowNoLoss(t *testing.T) {
	for seed := range testseed.Of(t, 3, 30) {
		c := seeded(t, seed, 3)
		c.Cut = func(from, to int) bool { return from == 1 && to == 2 }
		c.startAll(100 * time.Millisecond)
		c.Pass(20 * time.Second)
		if n := c.vetoes(); n > 0 {
			t.Errorf("seed %d: LOSSY: %d vetoes of a sound link", seed, n)
		}
	}
}

// Two daemons have no majority without each other, so a veto is of no use.
func TestLossBetweenTwo(t *testing.T) {
	c := newCluster(t, 1, 2)
	c.form(100*time.Millisecond, 2*time.Second)
	c.Loss = 0.5
	c.Pass(20 * time.Second)
	if n := c.vetoes(); n > 0 {
		t.Errorf("LOSSY: %d vetoes", n)
	}
}

// A daemon that stays in while all links lose packets leaves when only its own links do.
func TestLossEndsAtTheOthers(t *testing.T) {
	c := listedRing(t, 1, 3)
	c.loseHalf(func(int, int) bool { return true })
	c.Pass(20 * time.Second)
	c.loseHalf(func(_, to int) bool { return to == 0 })
	c.within(10*time.Second, "LOSSY: the lossy daemon leaves", func() bool { return c.together(1, 2) })
}

// A member has crashed, and the network loses Commit tokens. The members that wait for a copy keep the earlier holders
// in their proposals. Otherwise attempts would fail until the daemons give up sound links.
func TestLostCommitTokensSplitNoRing(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for _, seed := range []uint64{2, 4, 5, 7, 10, 11, 22, 44} {
		c := seeded(t, seed, 15)
		c.Loss = 0.05
		c.startAll(100 * time.Millisecond)
		together := func() bool { return c.together(c.all()...) }
		c.within(8*time.Second, "start", together)
		c.Pass(time.Second)
		c.kill(0)
		c.within(700*time.Millisecond, "LIVE-1", together)
	}
}

// listedRing returns a ring of daemons that all files list.
func listedRing(t *testing.T, seed uint64, daemons int) *cluster {
	c := listedCluster(t, seed, daemons, daemons)
	c.startAll(100 * time.Millisecond)
	c.Pass(time.Second)
	return c
}

// lightlyLossy returns a ring of listed daemons, with 10 % loss on all links. Some links seem poor at any moment.
func lightlyLossy(t *testing.T, seed uint64, daemons int) *cluster {
	c := listedRing(t, seed, daemons)
	c.Loss = 0.1
	c.Pass(5 * time.Second)
	return c
}

func TestSplitHealsDespiteLightLoss(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for seed := range testseed.Of(t, 2, 20) {
		for _, daemons := range []int{5, 14} {
			c := lightlyLossy(t, seed, daemons)
			c.Cut = halves(daemons / 2)
			c.Pass(4 * time.Second)
			c.Cut = nil
			c.within(4*time.Second, "LOSSY", func() bool { return c.together(c.all()...) })
		}
	}
}

// One failed link must not begin a chain of vetoes.
func TestFailedLinkBesideLightLoss(t *testing.T) {
	testlong.Test(t, "a long simulation")
	for seed := range testseed.Of(t, 2, 10) {
		c := lightlyLossy(t, seed, 14)
		c.Cut = func(from, to int) bool { return from == 3 && to == 9 }
		c.Pass(6 * time.Second)
		n := c.vetoes()
		if n > 0 {
			t.Errorf("seed %d: LOSSY: %d vetoes of links that are as good as all others", seed, n)
		}
	}
}

// loseHalf drops each second Join and probe on some links.
func (c *cluster) loseHalf(isLossy func(from, to int) bool) {
	sent := map[[2]int]int{}
	c.Drop = func(from, to int, s *packet.Send) bool {
		if !isLossy(from, to) || (s.Kind != packet.KindProbe && s.Kind != packet.KindJoin) {
			return false
		}
		sent[[2]int{from, to}]++
		return sent[[2]int{from, to}]%2 == 0
	}
}

// Daemon 0 loses every second packet from some peers, or to them. It leaves only if the others can do without it.
func TestLossyDaemonDividesNoMajority(t *testing.T) {
	cases := []struct {
		name            string
		listed, running int
		lossy           []int
		apart           bool // daemon 1 does not hear daemon 2
		want            []int
	}{
		{"a bare majority", 3, 3, []int{1, 2}, false, []int{1, 2}},
		{"one daemon is down", 5, 4, []int{1, 2, 3}, false, []int{1, 2, 3}},
		{"most of its links", 5, 5, []int{1, 2, 3}, false, []int{1, 2, 3, 4}},
		{"one lossy link", 3, 3, []int{2}, false, []int{0, 1}},
		{"the majority needs that link", 5, 3, []int{2}, false, []int{0, 1, 2}},
		{"the others are too few", 5, 3, []int{1, 2}, false, []int{0, 1, 2}},
		{"the others have no ring", 3, 3, []int{1, 2}, true, []int{0, 1}},
	}
	for seed := range testseed.Of(t, 2, 30) {
		for _, x := range cases {
			c := listedRing(t, seed, x.listed)
			for i := x.running; i < x.listed; i++ {
				c.kill(i)
			}
			c.Cut = func(from, to int) bool { return x.apart && from == 2 && to == 1 }
			c.Pass(5 * time.Second)
			c.loseHalf(func(from, to int) bool {
				if seed%2 == 0 {
					from, to = to, from
				}
				return to == 0 && slices.Contains(x.lossy, from)
			})
			c.Pass(20 * time.Second)
			isRight := func() bool { return c.together(x.want...) || (x.apart && c.together(0, 2)) } // an equal ring
			c.within(0, "LOSSY: "+x.name, isRight)
			since := c.Now
			c.Pass(10 * time.Second)
			n := c.installsSince(0, since) + c.installsSince(1, since)
			if n > 0 {
				t.Fatalf("seed %d: LOSSY: %s: %d more configurations", seed, x.name, n)
			}
		}
	}
}

// Updates wait for the vote of a lossy daemon, because another voter's disk is full. The daemon returns at once.
func TestLossyVoterIsNeeded(t *testing.T) {
	c := listedRing(t, 1, 3)
	for _, d := range c.nodes {
		d.m.table.SetDataVoters([]string{"d00", "d01", "d02"}, true)
	}
	c.loseHalf(func(from, to int) bool { return from == 0 || to == 0 })
	c.within(30*time.Second, "LOSSY: out", func() bool { return c.together(1, 2) && c.nodes[0].m.detector.StaysOut() })
	c.Pass(5 * time.Second)
	c.nodes[1].m.detector.SetLacksVoters(true)
	c.nodes[2].m.detector.SetLacksVoters(true)
	c.within(2*time.Second, "LOSSY: needed", func() bool { return c.together(c.all()...) })
}

// A daemon has vetoed the link from a voter. It ends that veto when it lacks voters, even if no other member says so.
func TestLackOfVotersEndsOwnVeto(t *testing.T) {
	c := listedRing(t, 1, 3)
	c.loseHalf(func(from, to int) bool { return from == 2 && to == 0 })
	c.within(30*time.Second, "LOSSY: out", func() bool { return c.together(0, 1) })
	c.nodes[0].m.detector.SetLacksVoters(true)
	c.within(2*time.Second, "LOSSY: needed", func() bool { return c.together(c.all()...) })
}
