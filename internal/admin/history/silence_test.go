// SPDX-License-Identifier: Apache-2.0

package history

import (
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/membership"
)

// The cause of an exclusion by roll call names the daemon, its silence, and what has become of it.
func TestSilence(t *testing.T) {
	at := func(ms time.Duration) time.Time { return time.Unix(1000, 0).Add(ms * time.Millisecond) }
	b := []string{"b"}
	both := []string{"a", "b"}
	gone := []Cause{{membership.ReasonVanished.String(), b}}
	for want, next := range map[string]Event{
		"paused for a moment. b did not answer": {Kind: Membership, Ring: "4.a", Members: both, Joined: b},
		"for 20ms. It stalls again and again":   {Kind: Flapping, Daemons: b},
	} {
		next.ID = 4
		next.Time = at(1150)
		events := []Event{
			{ID: 1, Time: at(0), Kind: Membership, Ring: "2.a", Members: both},
			{ID: 2, Time: at(1000), Kind: Silence, Ring: "2.a", Daemons: b, Text: "b did not answer for 20ms"},
			{ID: 3, Time: at(1001), Kind: Membership, Ring: "3.a", Members: both[:1], Gone: b, Causes: gone},
			next,
		}
		got := Causes([]History{{Daemon: "a", Events: events}}, "a", &events[2])
		if len(got) != 1 || !strings.Contains(got[0].Text, want) {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}

// A daemon that has just woken up can answer before it has recorded its stall.
func TestAdviceAfterSilence(t *testing.T) {
	got := causesOfLast([]told{
		{"a", 1000, Event{Kind: Silence, Ring: "2.x", Daemons: []string{"c"}}},
		without("a", 1001, "3.a", membership.ReasonVanished, "c"),
	}, nil)
	if len(got) != 1 || !strings.Contains(got[0].Advice, "the process of c") {
		t.Errorf("got %+v, want advice about the process of c", got)
	}
}

// A daemon measures a stall from the first timer that it misses, and a roll call can be faster than that timer.
func TestStallThatSeemsToBeginAfterSilence(t *testing.T) {
	for _, k := range []struct {
		seconds float64
		kind    string
	}{{5.91, CauseProcess}, {3, CauseLink}} {
		got := causesOfLast([]told{
			{"a", 1000, Event{Kind: Silence, Ring: "2.x", Daemons: []string{"b"}}},
			stall("b", 7000, k.seconds),
			waiting(7000, without("b", 7010, "3.b", membership.ReasonUnreachable, "a", "c")),
			without("a", 1001, "3.a", membership.ReasonVanished, "b"),
		}, nil)
		if len(got) != 1 || got[0].Kind != k.kind || got[0].Certain {
			t.Errorf("a stall of %g s: got %+v, want the probable cause %s", k.seconds, got, k.kind)
		}
	}
}
