// SPDX-License-Identifier: Apache-2.0

package host

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/history"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
)

// eventsOf returns the events that a recorder makes of some notes.
func eventsOf(record func(h *recorder)) []json.RawMessage {
	h := &recorder{log: history.Open("a", "", nil), clock: time.Now}
	record(h)
	go h.log.Run()
	h.log.Close()
	p, _ := h.log.Page(history.Query{Limit: 1000})
	return p.Events
}

// Groups that change thousands of times in a second cost the log little, and the log says how much it lacks.
func TestHistoryOfCrowds(t *testing.T) {
	n := &evs.Note{Topic: evs.TopicView, Attrs: []evs.Attr{{Key: "group", Value: "g"}, {Key: "members", Value: 1}}}
	events := eventsOf(func(h *recorder) {
		for i := range 10_000 {
			h.note(time.Duration(i)*time.Microsecond, n)
		}
		h.note(time.Minute, n)
	})
	omitted := fmt.Sprintf(`"size":%d`, 10_000-crowdBurst)
	if len(events) != crowdBurst+2 || !strings.Contains(string(events[crowdBurst]), omitted) {
		t.Errorf("%d events, the last but one is %s", len(events), events[len(events)-2])
	}
}

// The event about a fault names the daemon that has failed, and not the one that has noticed it.
func TestHistoryOfFault(t *testing.T) {
	n := &evs.Note{Topic: evs.TopicRingLeft, Attrs: []evs.Attr{
		{Key: "reason", Value: "member stopped responding"}, {Key: "peer", Value: "c/1f"},
	}}
	events := eventsOf(func(h *recorder) { h.note(0, n) })
	if len(events) != 1 || !strings.Contains(string(events[0]), `"daemon c stopped responding"`) {
		t.Errorf("%s", events)
	}
}

// The event that ends a time out of the ring has the kind of the one that began it.
func TestHistoryOfReturn(t *testing.T) {
	for topic, kind := range map[evs.Topic]history.Kind{
		evs.TopicReturns: history.Flapping, evs.TopicLossEnds: history.Lossy, evs.TopicLateEnds: history.Late,
	} {
		got := fmt.Sprintf("%s", eventsOf(func(h *recorder) { h.note(0, &evs.Note{Topic: topic}) }))
		if !strings.Contains(got, `"`+string(kind)+`"`) || !strings.Contains(got, `"over":true`) {
			t.Errorf("%s: %s", kind, got)
		}
	}
}

// A daemon has returned only if the ring has the same members as before.
func TestChangeText(t *testing.T) {
	for _, row := range []struct{ members, gone, named, want string }{
		{"a b", "", "b", "b left the ring and returned"},
		{"a", "", "b", "b did not join"},
		{"d", "a b c", "d", "d lost contact with a b c"},
		{"d", "", "d", "d stays alone"},
		{"a", "b", "b", "b left"},
	} {
		e := &history.Event{Members: strings.Fields(row.members), Gone: strings.Fields(row.gone),
			Causes: []history.Cause{{Reason: "why", Daemons: []string{row.named}}}}
		if got := changeText(e); got != row.want+" (why); connected: "+row.members {
			t.Errorf("%+v: got %q", row, got)
		}
	}
}

// The history names the member in each reason for a fault that is about one member.
func TestFaultTextNamesMember(t *testing.T) {
	for r := range membership.ReasonTableFull + 1 {
		rest, isOfMember := strings.CutPrefix(r.String(), "member ")
		isFault := r != membership.ReasonMemberLeft && r != membership.ReasonMemberLeaving
		got := faultText("b", r.String())
		if isOfMember && isFault && got != "daemon b "+rest {
			t.Errorf("%v: %s", r, got)
		}
	}
}
