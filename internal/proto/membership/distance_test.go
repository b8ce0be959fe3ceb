// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"testing"
	"time"

	"evensong/internal/proto/evs"
)

// Beside a released daemon, addresses in different networks choose the timers, and no daemon warns of a difference.
func TestWideBesideRelease(t *testing.T) {
	const released = 2
	c := newCluster(t, 1, 3)
	c.quiet = true
	c.offers = func(i int) evs.Features {
		if i == released {
			return evs.FeatureRules4
		}
		return evs.AllFeatures
	}
	c.tweak = func(i int, cfg *Config) {
		cfg.Wide = i != released
		if i == released {
			cfg.TokenTimeout = WideTokenTimeout
		}
	}
	expect := func(timeout time.Duration) {
		c.Pass(20 * time.Second)
		for _, i := range c.all() {
			d := c.nodes[i]
			if !c.together(c.all()...) || d.m.TokenTimeout() != timeout || d.noted(NoteTimeoutDiffers) > 0 {
				t.Fatalf("LIVE-17: d%02d has the timeout %v, want %v and no warning", i, d.m.TokenTimeout(), timeout)
			}
		}
	}
	c.startAll(0)
	expect(WideTokenTimeout)
	c.kill(released)
	expect(defaultTokenTimeout)
}

// Brief packets echo each daemon in turn.
func TestLargeClusterMeasures(t *testing.T) {
	c := startedCluster(t, 24, nil)
	c.Delay = 2 * time.Millisecond
	c.Pass(4 * time.Second)
	for _, d := range c.nodes[1:] {
		got := c.nodes[0].m.RoundTrip(d.id).Present()
		if got < 2*c.Delay || got > 2*(c.Delay+c.Jitter) {
			t.Errorf("the round trip to %v is %v", d.id, got)
		}
	}
}

// A failed attempt blames a slow member before a neighbor that answers promptly.
func TestFailureBlamesSlowMember(t *testing.T) {
	d := startedCluster(t, 4, nil).nodes[0]
	m := d.m
	prompt := m.neighbor(m.confSet, -1)
	slow := m.neighbor(m.confSet, 1)
	for i := range time.Duration(vetoAfter) {
		slow.delay.Note(d.local()+(i+1)*time.Second, 50*time.Millisecond, false, m.limits)
		m.countFailure(d.local(), m.confSet, prompt, &Effects{})
	}
	if prompt.vetoUntil != 0 || slow.vetoUntil == 0 {
		t.Errorf("LIVE-16: the vetoes of the prompt and the slow daemon end at %v, %v",
			prompt.vetoUntil, slow.vetoUntil)
	}
}

// The second daemon of a name learns that the name is taken, although the refusals need longer than its first claim.
func TestDistantTwinWaits(t *testing.T) {
	c := newCluster(t, 1, 2)
	c.quiet = true
	c.Delay = 150 * time.Millisecond
	c.twinOf = map[int]int{1: 0}
	c.allOffer()
	c.tweak = func(i int, cfg *Config) { cfg.Placed = i == 0 }
	c.startAll(0)
	c.Pass(5 * time.Second)
	for range 100 {
		c.Pass(50 * time.Millisecond)
		if _, waits := c.nodes[1].m.Nameless(); !waits {
			t.Fatal("NAMES: the twin uses the name")
		}
	}
}

// The timers ignore the round trip to a starved minority, but not while updates need all voters.
func TestAllowanceForNeededVoter(t *testing.T) {
	const trip = 300 * time.Millisecond
	d := startedCluster(t, 3, nil).nodes[0]
	m := d.m
	starved := m.rows[1]
	m.dataVoters = m.namesOf(m.confSet)
	now := d.local()
	for range 3 {
		now += trip
		m.takeSample(now, starved, trip, false)
	}
	m.ignored.add(starved.slot)
	if got := m.allowanceFor(starved); got >= trip/2 {
		t.Errorf("the timers allow %v for a starved minority", got)
	}
	m.votesNeededUntil = now + time.Second
	m.findLate(now)
	if got := m.allowanceFor(starved); got < trip {
		t.Errorf("the timers allow %v for a needed voter at %v", got, trip)
	}
}
