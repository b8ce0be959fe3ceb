// SPDX-License-Identifier: Apache-2.0

package history

import (
	"strings"
	"testing"

	"evensong/internal/proto/membership"
)

// The cause of a merge says why a daemon no longer stays out. Returns from other absences do not count.
func TestWhyReturned(t *testing.T) {
	b := []string{"b"}
	merge := Event{Kind: Membership, Ring: "4.a", Members: []string{"a", "b", "c"}, Joined: b}
	merge.Causes = []Cause{{membership.ReasonMerge.String(), b}}
	for _, row := range []struct {
		kind   Kind
		millis int
		want   bool
	}{
		{Flapping, 19_900, true}, {Lossy, 19_900, true}, {Late, 19_800, true}, {Late, 20_200, true},
		{Flapping, 14_000, false}, {Flapping, 22_000, false}, {Late, 14_000, false}, {Overload, 19_900, false},
	} {
		got := causesOfLast([]told{
			without("a", 15_000, "3.a", membership.ReasonVanished, "b"),
			{"b", row.millis, Event{Kind: row.kind, Over: true, Text: "steady"}},
			{"a", 20_000, merge},
		}, nil)
		if len(got) != 1 || strings.HasSuffix(got[0].Text, "b had stayed out, and reports: steady") != row.want {
			t.Errorf("%+v: got %+v", row, got)
		}
	}
	got := causesOfLast([]told{{"b", 19_900, Event{Kind: Lossy, Over: true, Text: "steady"}}, {"a", 20_000, merge}}, nil)
	if len(got) != 1 || !strings.HasSuffix(got[0].Text, "steady") {
		t.Errorf("without a record of the departure: got %+v", got)
	}
}
