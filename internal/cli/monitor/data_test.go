// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
)

func TestDataText(t *testing.T) {
	voters := []api.DataVoter{{Name: "a", Complete: true}, {Name: "b", Complete: true}, {Name: "c"}}
	for _, x := range []struct {
		data api.DataState
		want string
	}{
		{api.DataState{Reason: "no voters"}, "no voters"},
		{api.DataState{Commits: true, Durability: "disk", Voters: voters},
			"accepts updates, stored on disk; complete at a b; not complete at c"},
		{api.DataState{Commits: true, Durability: "memory", Voters: voters[:2]},
			"accepts updates, stored in memory; complete at a b"},
		{api.DataState{Reason: "start b", Durability: "disk", Voters: voters[2:], Disk: "no space"},
			"updates are waiting; start b|the disk fails: no space; repair|accepts no updates; not complete at c"},
		{api.DataState{Commits: true, Voters: []api.DataVoter{voters[0], voters[1], {Name: "c", Disk: "is full"}}},
			"the disk of voter c is full|accepts updates"},
		{api.DataState{Commits: true, Voters: []api.DataVoter{voters[0], {Name: "b", Complete: true, Disk: "is full"}}},
			"the disk of voter b is full|refuses writes that add data, stored in memory; complete at a b"},
		{api.DataState{Commits: true, Voters: voters[:1], Bytes: 500 << 20, Limit: 512 << 20},
			"the replicated data is nearly full; delete entries, or raise DataLimit|accepts updates"},
		{api.DataState{Commits: true, Voters: voters[:1], Full: true},
			"the replicated data is full|refuses writes that add data"},
		{api.DataState{Commits: true, Voters: voters[:1], Unacknowledged: []string{"c"}},
			"UPDATES MAY BE LOST at c|accepts updates"},
		{api.DataState{Reason: "start b", Voters: voters[2:], Damage: "a record is damaged"},
			"updates are waiting; start b|a record is damaged; check the disk|accepts no updates; not complete at c"},
		{api.DataState{Reason: "start b", Voters: []api.DataVoter{{Name: "a", Unconfirmed: true}}},
			"updates are waiting|accepts no updates; completeness unknown at a; no quorum has confirmed these voters"},
		{api.DataState{Reason: "joins a cluster", Join: true}, "updates are waiting; joins a cluster"},
		{api.DataState{Commits: true, Voters: voters[:1], Rules: 2},
			"daemons of an older release cannot serve this data; upgrade them|accepts updates"},
	} {
		var got []string
		row := func(_, format string, a ...any) { got = append(got, fmt.Sprintf(format, a...)) }
		writeData(row, &x.data, api.Problems(time.Now(), &api.Status{Data: x.data}), false)
		if !slices.EqualFunc(got, strings.Split(x.want, "|"), strings.HasPrefix) {
			t.Errorf("got %q, want lines that begin with %q", got, x.want)
		}
	}
}

// A daemon without a quorum serves groups, but its state is not only "ready".
func TestStateNamesFailure(t *testing.T) {
	rs := healthy(3, "d%d")
	rs[0].Status.Data.Commits = false
	one, all := onTerminal(rs)
	for _, text := range []string{one, statusOf(rs[0])} {
		if !strings.Contains(oneLine(text), "state ready, but updates are waiting") {
			t.Errorf("the status is\n%s", text)
		}
	}
	if !strings.Contains(all, "d0: updates are waiting") {
		t.Errorf("the table is\n%s", all)
	}
}
