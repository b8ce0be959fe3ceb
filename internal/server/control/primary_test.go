// SPDX-License-Identifier: Apache-2.0

package control

import (
	"testing"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/node"
)

// Operators read which case it is, not which it could be.
func TestPrimaryReason(t *testing.T) {
	const no, yes = evs.PrimaryNo, evs.PrimaryYes
	all := func(more ...membership.Vote) membership.Ballot {
		return membership.Ballot{Voters: 3, Here: 2, Votes: append([]membership.Vote{{Name: "a", Rule: true, SameList: true, Vouches: true}}, more...)}
	}
	past := all()
	past.Past = []string{"a", "b", "c", "d"}
	for _, x := range []struct {
		told, conf evs.Primary
		ballot     membership.Ballot
		want       string
	}{
		{evs.PrimaryUnclaimed, evs.PrimaryUnclaimed, membership.Ballot{}, ""},
		{yes, yes, all(), "the majority of the configured daemons is connected"},
		{no, yes, all(), "the membership is changing"},
		{no, no, membership.Ballot{Changed: true, Voters: 3, Here: 3}, "this daemon has reloaded its file; its PrimaryRule and list of daemons take effect at the next membership change, which starts automatically"},
		{no, no, membership.Ballot{Voters: 3, Here: 1}, "1 of 3 configured daemons is connected; a majority needs 2"},
		{no, no, membership.Ballot{Voters: 4, Here: 2}, "2 of 4 configured daemons are connected; a majority needs 3"},
		{no, no, past, "the list of daemons from before the reload also counts, and most of its daemons are missing. Start more of these daemons: a b c d"},
		{no, no, membership.Ballot{Votes: []membership.Vote{{Name: "b", Rule: true, Vouches: true}, {Name: "c"}, {Name: "d", Rule: true}}},
			"set PrimaryRule in this daemon's file, as in the file of b and d"},
		{no, no, all(membership.Vote{Name: "b"}), "PrimaryRule is missing from the file of b"},
		{no, no, all(membership.Vote{Name: "b", Rule: true}), "a different list of daemons also counts, and most of its daemons are missing. Use the same list in all files, and reload. The different list is in the file of b"},
		{no, no, all(membership.Vote{Name: "b", Rule: true, SameList: true}, membership.Vote{Name: "c", Rule: true, SameList: true}, membership.Vote{Name: "d", Rule: true, SameList: true}),
			"the list of daemons from before a reload also counts, and most of its daemons are missing. Start more of these daemons. To see their names, run \"evensong status\" on b, c and d"},
	} {
		st := node.Status{Conf: &evs.Configuration{Primary: x.conf}, Primary: x.told, Ballot: x.ballot}
		if got := primaryReason(&st); got != x.want {
			t.Errorf("%+v:\n got  %q\n want %q", x.ballot, got, x.want)
		}
	}
	if got := primaryReason(&node.Status{Primary: no}); got != "the membership is changing" {
		t.Errorf("no configuration: %q", got)
	}
}
