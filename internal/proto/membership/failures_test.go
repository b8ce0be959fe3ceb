// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/testing/testlong"
)

// One link loses all tokens of one kind. A majority forms a ring without that link.
func TestLinkWithoutTokens(t *testing.T) {
	const n = 5
	for _, kind := range []packet.Kind{packet.KindCommit, packet.KindToken} {
		for sender := range 2 {
			c := startedCluster(t, n+1, nil)
			c.Drop = func(from, to int, s *packet.Send) bool { return from == sender && to == from+1 && s.Kind == kind }
			c.kill(n)
			isInMajority := func(d *daemon) bool { return len(d.members) > n/2 && len(d.members) < n }
			c.within(1300*time.Millisecond, "LIVE-7", func() bool { return slices.ContainsFunc(c.nodes, isInMajority) })
			if kind == packet.KindCommit && c.nodes[n-1].noted(NoteSuspect) > 0 {
				t.Errorf("sender %d: LIVE-7: a daemon blames a predecessor that never had the token", sender)
			}
		}
	}
}

// A lossy member spoils two attempts before its loss is measured. The sound daemons must keep their links.
func TestTwoFailuresBlameNoLink(t *testing.T) {
	c := startedCluster(t, 6, nil)
	first := c.nodes[0].m
	lastSpoiled := first.known + 2
	c.Drop = func(_, to int, s *packet.Send) bool {
		return to == 0 && s.Kind == packet.KindCommit && first.known <= lastSpoiled
	}
	c.kill(5)
	c.within(time.Second, "LOSSY", func() bool { return c.together(c.all()...) })
	if slices.ContainsFunc(c.nodes, func(d *daemon) bool { return d.noted(NoteSuspect) > 0 }) {
		t.Error("LOSSY: a daemon gives up a link")
	}
}

// A large cluster ignores one failed attempt, unless the daemon is starved. It then slows down, and gives up a link
// only after two failures at the longest timers.
func TestIgnoredAttemptsAreBounded(t *testing.T) {
	rows := []struct {
		failures int
		delay    time.Duration // of the daemon's timers
		slowdown int
		vetoes   bool
	}{
		{1, 0, 1, false}, {2, 0, 2, false}, {3, 0, 4, false}, {4, 0, 4, false}, {5, 0, 4, true},
		{1, 5 * time.Millisecond, 2, false},
	}
	for _, row := range testlong.Cases(t, 4, rows) {
		d := startedCluster(t, 24, nil).nodes[0]
		m := d.m
		for range 20 {
			m.detector.ObserveLateTimer(d.local(), row.delay)
		}
		suspect := m.table.Neighbor(m.table.Members, 1)
		for range row.failures {
			m.countFailure(d.local(), m.table.Members, suspect, &Effects{})
			m.sendNow(d.local(), &Effects{})
		}
		if m.detector.Slowdown() != row.slowdown || (m.backoffs.Of(suspect).vetoUntil != 0) != row.vetoes {
			t.Errorf("%+v: LIVE-12: the slowdown is %d, and the veto ends at %v",
				row, m.detector.Slowdown(), m.backoffs.Of(suspect).vetoUntil)
		}
	}
}

// A starved member explains failed attempts, so the healthy daemons keep their links for twice as many of them.
func TestStarvedMemberExplainsFailures(t *testing.T) {
	d := startedCluster(t, 6, nil).nodes[0]
	m := d.m
	suspect := m.table.Neighbor(m.table.Members, -1)
	m.table.Neighbor(m.table.Members, 1).Condition |= packet.Starved
	m.keepPace(d.local())
	for failures := 1; failures <= changeAfter; failures++ {
		m.countFailure(d.local(), m.table.Members, suspect, &Effects{})
		if hasVeto := m.backoffs.Of(suspect).vetoUntil != 0; hasVeto != (failures == changeAfter) {
			t.Fatalf("LIVE-12: after %d failures, the veto ends at %v", failures, m.backoffs.Of(suspect).vetoUntil)
		}
	}
}
