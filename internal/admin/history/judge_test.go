// SPDX-License-Identifier: Apache-2.0

package history

import (
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/membership"
)

// told is an event of a daemon, so many milliseconds after the three daemons a, b and c have met. The clock of b is
// five seconds ahead of the others, and that of c one minute behind.
type told struct {
	daemon string
	millis int
	Event
}

// lastToken is when all daemons last had the token of the first ring, by default.
const lastToken = 750

// histories sorts events by daemon.
func histories(list []told, silent ...string) (hs []History) {
	ahead := map[string]time.Duration{"b": 5 * time.Second, "c": -time.Minute}
	for _, d := range []string{"a", "b", "c"} {
		if slices.Contains(silent, d) {
			continue
		}
		h := History{Daemon: d, Events: []Event{{Kind: Start}, {Kind: Membership, Ring: "2.x", Members: []string{"a", "b", "c"}, Joined: []string{"a", "b", "c"}}}}
		for _, e := range list {
			if e.daemon == d {
				e.Time = time.UnixMilli(int64(e.millis))
				if e.Kind == Membership && e.Token.IsZero() {
					e.Token = time.UnixMilli(lastToken)
				}
				h.Events = append(h.Events, e.Event)
			}
		}
		for i := range h.Events {
			e := &h.Events[i]
			if i < 2 {
				e.Time = time.UnixMilli(int64(i - 1))
			}
			e.ID, e.Time = uint64(i+1), e.Time.Add(time.Hour+ahead[d])
			if !e.Token.IsZero() {
				e.Token = e.Token.Add(time.Hour + ahead[d])
			}
		}
		hs = append(hs, h)
	}
	return hs
}

func lost(daemon string, millis int, from string) told {
	return told{daemon, millis, Event{Kind: RingLeft, Ring: "2.x", Daemons: []string{from}, Reason: membership.ReasonTokenLost.String()}}
}

// without is a membership change at one daemon.
func without(daemon string, millis int, ring string, reason membership.Reason, gone ...string) told {
	members := slices.DeleteFunc([]string{"a", "b", "c"}, func(d string) bool { return slices.Contains(gone, d) })
	return told{daemon, millis, Event{Kind: Membership, Ring: ring, Members: members, Gone: gone, Causes: []Cause{{reason.String(), gone}}}}
}

// again is a new ring of the same members.
func again(daemon string, millis int, reason membership.Reason) told {
	return told{daemon, millis, Event{Kind: Membership, Ring: "3.x", Members: []string{"a", "b", "c"}, Causes: []Cause{{reason.String(), nil}}}}
}

// waiting is a membership change at a daemon that found the token waiting when its process ran again.
func waiting(millis int, e told) told {
	e.Token = time.UnixMilli(int64(millis))
	return e
}

// held is a membership change at a daemon that had held the token.
func held(e told) told {
	e.Held = true
	return e
}

// passed is a membership change at a daemon that had the token last when it had been passed on so often.
func passed(times uint64, e told) told {
	e.Pass = times
	return e
}

func stall(daemon string, millis int, seconds float64) told {
	return told{daemon, millis, Event{Kind: Stall, Seconds: seconds}}
}

func command(daemon string, millis int, text string) told {
	return told{daemon, millis, Event{Kind: Operator, Command: text, Result: "done"}}
}

func view(daemon string, millis int, client, reason string) told {
	return told{daemon, millis, Event{Kind: Group, Group: "g", Client: client, Reason: reason}}
}

func short(daemon, to string) told {
	return told{daemon, 500, Event{Kind: PacketSize, Daemons: []string{to}}}
}

func client(daemon string, millis int, e Event) told {
	e.Kind = Client
	return told{daemon, millis, e}
}

func crashed(daemon string, millis int) told {
	return told{daemon, millis, Event{Kind: Start, Unclean: true}}
}

// causesOfLast returns the causes of the last change that a has recorded.
func causesOfLast(list []told, silent []string) []Finding {
	slices.SortStableFunc(list, func(a, b told) int { return a.millis - b.millis })
	hs := histories(list, silent...)
	var change *Event
	for i := range hs[0].Events {
		if e := &hs[0].Events[i]; e.Kind == Membership || e.Kind == Group {
			change = e
		}
	}
	return Causes(hs, "a", change)
}

// TestCauses injects causes and requires their names. A cause is certain only if no other one would look the same.
func TestCauses(t *testing.T) {
	const vanished, unreachable = membership.ReasonVanished, membership.ReasonUnreachable
	// Without b, and without c.
	bGone := []told{lost("c", 1000, "b"), without("a", 1100, "3.a", vanished, "b"), without("c", 1100, "3.a", vanished, "b")}
	cGone := []told{lost("a", 1000, "c"), without("a", 1100, "3.a", vanished, "c"), without("b", 1100, "3.a", vanished, "c")}
	for _, k := range []struct {
		name    string
		events  []told // explain the last change of a
		silent  []string
		kind    string
		daemon  string
		certain bool
	}{
		{"a process is paused", append(bGone, stall("b", 3000, 2.2), waiting(3000, without("b", 3200, "3.b", unreachable, "a", "c"))), nil, CauseProcess, "b", true},
		{"a daemon flaps", []told{without("a", 1100, "3.a", membership.ReasonFlapping, "b")},
			nil, CauseProcess, "b", true},
		{"a process is paused briefly", []told{lost("a", 1000, "c"), lost("c", 1010, "b"), stall("b", 1050, 0.3), again("a", 1100, membership.ReasonTokenLost),
			waiting(1050, again("b", 1101, membership.ReasonMemberLeft)), again("c", 1101, membership.ReasonTokenLost)}, nil, CauseProcess, "b", true},
		{"this process is paused", []told{lost("b", 1000, "a"), without("b", 1100, "3.b", vanished, "a"), stall("a", 1800, 1.2),
			waiting(1800, without("a", 1900, "3.a", unreachable, "b", "c"))}, nil, CauseProcess, "a", false},
		{"a short pause during an outage", []told{lost("a", 1000, "c"), stall("c", 900, 0.14), without("a", 1100, "3.a", vanished, "c"), without("c", 1100, "3.c", vanished, "a", "b")}, nil, CauseLink, "c", false},
		{"a cut, then a pause", append(bGone, stall("b", 3000, 2.1), without("b", 3200, "3.b", vanished, "a", "c")), nil, CauseProcess, "b", false},
		{"a pause that ends before the daemon is given up, and a cut", append(bGone, stall("b", 1050, 0.3), waiting(1050, without("b", 1200, "3.b", vanished, "a", "c"))), nil, CauseProcess, "b", false},
		{"two pauses, and the token waits for the other process", append(bGone, stall("b", 3000, 2.2), stall("c", 1020, 0.2), without("b", 3200, "3.b", unreachable, "a", "c")), nil, CauseProcess, "b", false},

		{"the token is lost before b", []told{lost("b", 1000, "a"), lost("c", 1003, "b"), lost("a", 1006, "c"), again("a", 1050, membership.ReasonTokenLost), again("b", 1050, membership.ReasonTokenLost)}, nil, CauseToken, "a", false},
		{"the token is lost before c", []told{lost("c", 1000, "b"), lost("a", 1002, "c"), again("a", 1050, membership.ReasonTokenLost), again("c", 1050, membership.ReasonTokenLost), again("b", 1050, membership.ReasonMemberLeft)}, nil, CauseToken, "b", false},
		{"the token is lost before a", []told{lost("a", 1000, "c"), again("a", 1050, membership.ReasonTokenLost), again("b", 1050, membership.ReasonMemberLeft)}, nil, CauseToken, "c", false},

		{"the token is lost before a, and c notices it first", []told{lost("c", 1000, "b"), passed(41, again("a", 1050, membership.ReasonTokenLost)), passed(42, again("b", 1050, membership.ReasonMemberLeft)), passed(43, again("c", 1050, membership.ReasonMemberLeft))}, nil, CauseToken, "a", false},
		{"the network separates c for a moment", append(cGone, told{"c", 1200, Event{Kind: Membership, Ring: "4.a", Members: []string{"a", "b", "c"}}}), nil, CauseLink, "c", false},
		{"the network separates c", append(cGone, lost("c", 1020, "b"), without("c", 1130, "3.c", vanished, "a", "b")), nil, CauseLink, "c", false},
		{"the network separates a", []told{lost("a", 1000, "c"), without("a", 1100, "3.a", vanished, "b", "c"), without("b", 1100, "3.b", vanished, "a"), without("c", 1100, "3.b", vanished, "a")}, nil, CauseLink, "b", false},
		{"a network card refuses datagrams", []told{{"b", 800, Event{Kind: Network, Reason: "network is down"}}, lost("a", 1000, "c"), without("a", 1100, "3.a", vanished, "b"), without("b", 1100, "3.b", vanished, "a", "c")}, nil, CauseLink, "b", false},

		{"long packets to c are dropped", []told{short("a", "c"), without("a", 1100, "3.a", membership.ReasonFailedToReceive, "c"), without("c", 1100, "3.c", membership.ReasonFailedToReceive, "a", "b")}, nil, CausePacketSize, "c", false},
		{"even parts of packets to c are dropped", []told{{"c", 900, Event{Kind: RingLeft, Ring: "2.x", Reason: membership.ReasonFailedToReceive.String()}}, without("c", 901, "3.c", membership.ReasonFailedToReceive, "a", "b"), without("a", 910, "3.a", membership.ReasonHearsNobody, "c")}, nil, CausePacketSize, "c", false},
		{"long packets from c are dropped", []told{short("c", "a"), without("a", 1100, "3.a", unreachable, "c"), without("c", 1100, "3.c", unreachable, "a", "b")}, nil, CausePacketSize, "c", false},

		{"a slow client", []told{client("b", 500, Event{Client: "#x#b"}), client("b", 1000, Event{Client: "#x#b", Reason: "too slow", Slow: true}), view("a", 1001, "#x#b", "disconnect")}, nil, CauseSlowClient, "b", true},
		{"a slow client here", []told{client("a", 1000, Event{Client: "#x#a", Reason: "too slow", Slow: true}), view("a", 1001, "#x#a", "disconnect")}, nil, CauseSlowClient, "a", true},
		{"a slow client among others", []told{client("c", 900, Event{Client: "#y#c", Reason: "malformed"}), client("c", 1000, Event{Client: "#x#c", Reason: "too slow", Slow: true}), view("a", 1001, "#x#c", "disconnect")}, nil, CauseSlowClient, "c", true},
		{"a slow client that returned, and ended by itself", []told{client("b", 200, Event{Client: "#x#b", Reason: "too slow", Slow: true}), view("b", 201, "#x#b", "disconnect"), view("b", 400, "#x#b", "join"), view("b", 1001, "#x#b", "disconnect"), view("a", 1001, "#x#b", "disconnect")}, nil, CauseClient, "b", false},

		{"an operator's partition", []told{command("a", 760, "partition a/b,c for 1m"), without("a", 860, "3.a", membership.ReasonCutOff, "b", "c")}, nil, CauseOperator, "b", true},
		{"a cut, then an operator's partition", []told{lost("a", 1000, "c"), command("a", 1010, "partition a/b,c for 1m"), without("a", 1100, "3.a", membership.ReasonCutOff, "b", "c")}, nil, CauseOperator, "b", false},
		{"a pause, then an operator's partition", []told{command("a", 760, "partition b for 1m"), without("a", 1100, "3.a", membership.ReasonCutOff, "b"), waiting(650, without("c", 1100, "3.a", membership.ReasonCutOff, "b"))}, nil, CauseOperator, "b", false},
		{"an operator's partition, or a pause while the next daemon held the token", []told{command("a", 760, "partition b for 1m"), without("a", 1100, "3.a", membership.ReasonCutOff, "b"), held(waiting(700, without("c", 1100, "3.a", membership.ReasonCutOff, "b")))}, nil, CauseOperator, "b", false},
		{"an operator's partition, and the next daemon is silent", []told{command("a", 780, "partition b for 1m"), without("a", 1100, "3.a", membership.ReasonCutOff, "b")}, []string{"c"}, CauseOperator, "b", false},
		{"an operator terminates c while this process is paused", []told{command("c", 760, "terminate"), {"c", 761, Event{Kind: Stop, Unclean: true}}, lost("b", 1000, "a"), {"c", 1400, Event{Kind: Start}}, stall("a", 1500, 0.8), waiting(1500, without("a", 1550, "3.a", membership.ReasonRestarted, "c"))}, nil, CauseOperator, "c", false},
		{"an operator terminates c", append(cGone, command("c", 760, "terminate"), told{"c", 761, Event{Kind: Stop, Unclean: true}}, told{"c", 5000, Event{Kind: Start}}), nil, CauseOperator, "c", true},
		{"c stops before it has recorded the command", append(cGone, told{"c", 761, Event{Kind: Stop, Unclean: true, Command: "terminate"}}, told{"c", 5000, Event{Kind: Start}}), nil, CauseOperator, "c", true},
		{"a cut, then an operator terminates c", append(cGone, command("c", 1010, "terminate"), told{"c", 1011, Event{Kind: Stop, Unclean: true}}, told{"c", 5000, Event{Kind: Start}}), nil, CauseOperator, "c", false},
		{"an operator drains b", []told{command("b", 500, "drain within 1s"), without("a", 800, "3.a", membership.ReasonMemberLeaving, "b"), {"b", 810, Event{Kind: Stop, Command: "drain"}}}, nil, CauseOperator, "b", true},
		{"an operator drains b, and it is stopped before that ends", []told{command("b", 500, "drain within 1h"), without("a", 800, "3.a", membership.ReasonMemberLeaving, "b"), {"b", 810, Event{Kind: Stop}}}, nil, CauseShutdown, "b", true},
		{"an operator closes a session that has just begun", []told{view("b", 990, "#x#b", "join"), client("b", 1000, Event{Client: "#x#b", Reason: "closed", By: "an operator"}), view("b", 1001, "#x#b", "disconnect"), view("a", 1001, "#x#b", "disconnect"), view("b", 1010, "#x#b", "join")}, nil, CauseOperator, "b", true},
		{"an operator closes a session", []told{client("b", 1000, Event{Client: "#x#b", Reason: "closed", By: "an operator"}), view("a", 1001, "#x#b", "disconnect")}, nil, CauseOperator, "b", true},

		// Also a cut, or a pause, and then a crash.
		{"a crash", append(cGone, crashed("c", 5000)), nil, CauseCrash, "c", false},
		{"a crash, and the daemon was here before", append(cGone, told{"c", 100, Event{Kind: Stop}}, told{"c", 200, Event{Kind: Start}}), nil, CauseUnknown, "c", false},
		{"a daemon is silent", cGone, []string{"c"}, CauseUnknown, "c", false},
		{"a daemon is silent, and this process was paused", append(cGone, stall("a", 1050, 0.3)), []string{"c"}, CauseUnknown, "c", false},
		{"all others are silent, and this process was paused", []told{stall("a", 1880, 1.2), without("a", 1900, "3.a", unreachable, "b", "c")}, []string{"b", "c"}, CauseProcess, "a", false},
		{"a daemon is silent, and the others are overloaded", append(cGone, told{"a", 300, Event{Kind: Overload}}, told{"b", 300, Event{Kind: Overload}}), []string{"c"}, CauseUnknown, "c", false},
		{"overload after the change", append(cGone, told{"a", 1500, Event{Kind: Overload}}), nil, CauseUnknown, "c", false},
		{"a pause after the change", []told{without("a", 1100, "3.a", vanished, "c"), stall("a", 1420, 0.3)}, nil, CauseUnknown, "c", false},
		{"a client ends", []told{view("a", 1001, "#x#b", "disconnect")}, nil, CauseClient, "b", false},
		{"a shutdown", []told{without("a", 800, "3.a", membership.ReasonMemberLeaving, "b"), {"b", 810, Event{Kind: Stop}}}, nil, CauseShutdown, "b", true},
		{"a pause, then a shutdown", []told{lost("a", 1000, "c"), without("a", 1100, "3.a", membership.ReasonMemberLeaving, "b"), {"b", 1110, Event{Kind: Stop}}}, nil, CauseShutdown, "b", false},
	} {
		got := causesOfLast(k.events, k.silent)
		if len(got) == 0 || got[0].Kind != k.kind || got[0].Certain != k.certain || k.daemon != "" && !slices.Contains(got[0].Daemons, k.daemon) {
			t.Errorf("%s: got %+v; want %s of %q, certain %v", k.name, got, k.kind, k.daemon, k.certain)
		}
		if isFault := !slices.Contains([]string{CauseOperator, CauseShutdown, CauseClient}, k.kind); isFault != (got[0].Advice != "") {
			t.Errorf("%s: the advice is %q", k.name, got[0].Advice)
		}
	}
}

// Daemons return: the cause names the reason for their separation.
func TestReturn(t *testing.T) {
	const vanished = membership.ReasonVanished
	back := func(millis int) told {
		return told{"a", millis, Event{Kind: Membership, Ring: "4.a", Members: []string{"a", "b", "c"}, Joined: []string{"b"}, Causes: []Cause{{membership.ReasonMerge.String(), []string{"b"}}}}}
	}
	gone := []told{lost("c", 1000, "b"), without("a", 1100, "3.a", vanished, "b"), without("c", 1100, "3.a", vanished, "b")}
	for _, k := range []struct {
		events []told
		want   string
	}{
		{append(gone, stall("b", 3000, 2.2), waiting(3000, without("b", 3200, "3.b", membership.ReasonUnreachable, "a", "c")), back(3300)),
			". Before, the process of b got no CPU time for 2.2s: it was paused, or its machine is overloaded"},
		{append(gone, without("b", 1100, "3.b", vanished, "a", "c"), back(3300)),
			". Before, probably the network did not carry packets between a and b; both daemons were running"},
		{append(gone, back(3300)), ""}, // nothing is known
	} {
		got := causesOfLast(k.events, nil)
		if want := "a and b reach each other again" + k.want; len(got) != 1 || got[0].Kind != CauseReturn || got[0].Text != want {
			t.Errorf("got %+v\nwant %s", got, want)
		}
	}
}

// All members of a ring say the same of which daemons joined.
func TestSides(t *testing.T) {
	members := []string{"a", "b", "c", "d"}
	for _, k := range []struct{ joined, came, stayed string }{
		{"c", "c", "a b d"}, {"a b d", "c", "a b d"}, {"a b", "c d", "a b"}, {"c d", "c d", "a b"}, {"x", "", "a b c d"},
	} {
		came, stayed := Sides(members, strings.Fields(k.joined))
		if strings.Join(came, " ") != k.came || strings.Join(stayed, " ") != k.stayed {
			t.Errorf("%s joined: %v joined %v; want %s joined %s", k.joined, came, stayed, k.came, k.stayed)
		}
	}
}

// Overload is the one cause of all departures, unless it was over before.
func TestOverloadIsTheCause(t *testing.T) {
	list := []told{
		{"b", 300, Event{Kind: Overload}}, {"c", 400, Event{Kind: Overload}}, lost("a", 1000, "c"),
		without("a", 1200, "3.a", membership.ReasonVanished, "b", "c"),
		without("b", 1300, "3.b", membership.ReasonVanished, "a"),
		without("c", 1300, "3.b", membership.ReasonVanished, "a"),
	}
	if got := causesOfLast(list, nil); len(got) != 1 || got[0].Text != "b c got too little CPU time" {
		t.Errorf("%+v", got)
	}
	list = append(list, told{"b", 500, Event{Kind: Overload, Over: true}}, told{"c", 500, Event{Kind: Overload, Over: true}})
	if got := causesOfLast(list, nil); got[0].Kind != CauseLink {
		t.Errorf("after the overload: %+v", got)
	}
}

// A daemon that is gone and silent comes before one that left because of a pause.
func TestSilentDaemonComesFirst(t *testing.T) {
	change := without("a", 1100, "3.a", membership.ReasonVanished, "b", "c")
	change.Members = []string{"a", "d", "e"}
	got := causesOfLast([]told{lost("a", 1000, "c"), change, stall("b", 1500, 0.8)}, []string{"c"})
	if len(got) != 2 || !strings.Contains(got[0].Text, "c does not answer") || got[1].Kind != CauseProcess {
		t.Errorf("%+v", got)
	}
}
