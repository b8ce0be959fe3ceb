// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"testing"

	"evensong/internal/admin/api"
)

func TestDataText(t *testing.T) {
	voters := []api.DataVoter{{Name: "a", Complete: true}, {Name: "b", Complete: true}, {Name: "c"}}
	for _, x := range []struct {
		data api.DataState
		want string
	}{
		{api.DataState{Reason: "no voters"}, "no voters"},
		{api.DataState{Commits: true, Durability: "disk", Voters: voters}, "accepts updates, and stores them on disk; complete at a b; not complete at c"},
		{api.DataState{Commits: true, Durability: "memory", Voters: voters[:2]}, "accepts updates, and stores them in memory; complete at a b"},
		{api.DataState{Reason: "start b", Durability: "disk", Voters: voters[2:], Disk: "no space"}, "updates are waiting: start b; not complete at c; no space"},
		{api.DataState{Commits: true, Durability: "disk", Voters: []api.DataVoter{{Name: "a", Complete: true}, {Name: "b", Complete: true, Disk: "is full"}}},
			"accepts updates, and stores them on disk; complete at a b; the disk of b is full"},
		{api.DataState{Commits: true, Voters: voters[:1], Bytes: 500 << 20, Limit: 512 << 20}, "accepts updates, and stores them in memory; complete at a; nearly full: 500.0 of 512.0 MiB are used: delete entries, or raise DataLimit"},
		{api.DataState{Commits: true, Voters: voters[:1], Unacknowledged: []string{"c"}},
			"accepts updates, and stores them in memory; complete at a; UPDATES MAY BE LOST at c"},
		{api.DataState{Reason: "start b", Voters: voters[2:], Damage: "a record is damaged"},
			"updates are waiting: start b; not complete at c; this daemon waits for a whole copy of the data"},
		{api.DataState{Reason: "start b", Voters: []api.DataVoter{{Name: "a", Unconfirmed: true}}},
			"updates are waiting: start b; completeness unknown at a; no quorum has confirmed these voters"},
		{api.DataState{Commits: true, Voters: voters[:1], Rules: 2},
			"accepts updates, and stores them in memory; complete at a; daemons of an older release cannot serve this data: upgrade them"},
	} {
		if got := dataText(&x.data, false); got != x.want {
			t.Errorf("got %q, want %q", got, x.want)
		}
	}
}
