// SPDX-License-Identifier: Apache-2.0

package history

import (
	"strings"
	"testing"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
)

// A daemon outside the ring does not answer. If it is known to run, the advice is not to start it.
func TestRunningDaemonThatDoesNotAnswer(t *testing.T) {
	c := []string{"c"}
	for want, e := range map[string]Event{
		"do not pass from c to b; the daemons were": {Kind: Cut, Daemons: c, Text: "packets do not pass from c to b"},
		"c answered late":                      {Kind: Late, Daemons: c},
		"c loses packets on most of its links": {Kind: Lossy, Daemons: c},
		"c was running, but":                   {Kind: Cut, Over: true},
	} {
		hs := histories([]told{without("a", 1000, "3.a", membership.ReasonUnreachable, "c"), {"a", 1700, e}}, "c")
		got := Causes(hs, "a", &hs[0].Events[2])
		if len(got) != 1 || !strings.Contains(got[0].Text, want) || strings.Contains(got[0].Advice, "start") {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}

// The last change of a daemon beside a cut is often a merge that fails.
func TestFailedMergeNamesCut(t *testing.T) {
	b := []string{"b"}
	merge := Event{Kind: Membership, Ring: "4.a", Members: []string{"a"},
		Causes: []Cause{{membership.ReasonMerge.String(), b}}}
	hs := histories([]told{
		without("a", 5000, "3.a", membership.ReasonUnreachable, "b", "c"),
		{"a", 5020, merge},
		{"a", 6700, Event{Kind: Cut, Daemons: b, Text: "packets do not pass from a to c"}},
	}, "b", "c")
	got := Causes(hs, "a", &hs[0].Events[3])
	if len(got) != 1 || !strings.Contains(got[0].Text, "from a to c") || strings.Contains(got[0].Advice, "start") {
		t.Errorf("got %+v", got)
	}
}

// A process that ends does not record the end of its cuts.
func TestRestartEndsCut(t *testing.T) {
	c := []string{"c"}
	hs := histories([]told{
		{"a", 1000, Event{Kind: Cut, Daemons: c, Links: make([]evs.Link, 2), Text: "old"}},
		{"a", 2000, Event{Kind: Start}},
		without("a", 9000, "3.a", membership.ReasonUnreachable, "c"),
		{"a", 10700, Event{Kind: Cut, Daemons: c, Links: make([]evs.Link, 1), Text: "new"}},
	}, "c")
	if got := Causes(hs, "a", &hs[0].Events[4]); len(got) != 1 || !strings.HasPrefix(got[0].Text, "new") {
		t.Errorf("got %+v", got)
	}
}

// A cut also separates daemons with a sound link for a moment. A much later cut explains nothing.
func TestCutExplainsShortSeparation(t *testing.T) {
	const cut = "packets do not pass between a and c"
	b := []string{"b"}
	for millis, want := range map[int]string{21700: cut, 29000: "did not carry packets between a and b"} {
		hs := histories([]told{
			without("a", 20000, "3.a", membership.ReasonUnreachable, "b", "c"),
			without("b", 20000, "3.b", membership.ReasonUnreachable, "a", "c"),
			{"a", 20050, Event{Kind: Membership, Ring: "4.a", Members: []string{"a", "b"}, Joined: b,
				Causes: []Cause{{membership.ReasonMerge.String(), b}}}},
			{"a", millis, Event{Kind: Cut, Daemons: []string{"c"}, Text: cut}},
		}, "c")
		for _, change := range hs[0].Events[2:4] {
			got := Causes(hs, "a", &change)
			if !strings.Contains(got[0].Text, want) || (want == cut && len(got) != 1) {
				t.Errorf("cut at %d, ring %s: got %+v", millis, change.Ring, got)
			}
		}
	}
}

// A cut that was repaired before the ring failed explains nothing, even if it is recent.
func TestRepairedCutExplainsNoSeparation(t *testing.T) {
	hs := histories([]told{
		{"a", 18000, Event{Kind: Cut, Daemons: []string{"c"}, Text: "old"}},
		{"a", 19000, Event{Kind: Cut, Over: true}},
		without("a", 20000, "3.a", membership.ReasonUnreachable, "b"),
		without("b", 20000, "3.b", membership.ReasonUnreachable, "a", "c"),
	}, "c")
	if got := Causes(hs, "a", &hs[0].Events[4]); len(got) != 1 || !strings.Contains(got[0].Text, "between a and b") {
		t.Errorf("got %+v", got)
	}
}
