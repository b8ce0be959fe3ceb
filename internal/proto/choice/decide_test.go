// SPDX-License-Identifier: Apache-2.0

package choice

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/lineage"
	"evensong/internal/proto/quorum"
	"evensong/internal/proto/update"
)

// The models of package replica check the rules under faults. These tests have one example of each reason.

func listOf(since update.Position, names string) quorum.List {
	list := quorum.List{Since: since}
	for name := range strings.FieldsSeq(names) {
		list.Voters = append(list.Voters, quorum.Voter{Name: name, ID: uint64(name[0])})
	}
	return list
}

type edit func(*Report)

// empty is a member without a log, whose configuration has the voters a, b and c.
func empty(name string, edits ...edit) Report {
	r := Report{Name: name, ID: uint64(name[0]), Clock: 1000, Blank: true, List: listOf(0, "a b c")}
	for _, e := range edits {
		e(&r)
	}
	return r
}

// member has ten committed updates of the cluster 100.
func member(name string, edits ...edit) Report {
	return empty(name, append([]edit{inCluster(100), term(1)}, edits...)...)
}

func inCluster(id update.Epoch) edit {
	return func(r *Report) { r.Epoch, r.List.Since = id, 1 }
}

// term appends a term with ten committed updates.
func term(number uint64) edit {
	return func(r *Report) {
		r.Lineage.Origins = append(r.Lineage.Origins, lineage.Origin{Position: r.Length, Hash: uint32(number)})
		r.LastTerm.Seq, r.Length = number, r.Length+10
		r.Committed, r.UsedThrough = r.Length, r.Length
		r.HasLog, r.Blank = true, false
	}
}

func firstVoters(names string) edit { return func(r *Report) { r.List = listOf(r.List.Since, names) } }

func newVoters(names string) edit {
	return func(r *Report) { r.List, r.LastChange = listOf(r.Length, names), r.Length }
}

func TestReasons(t *testing.T) {
	unused := func(r *Report) { r.UsedThrough = 0 }
	examples := map[Reason][]Report{
		Continue:        {member("a"), member("b", term(2))},
		NewEpoch:        {member("a", term(2)), member("b", term(3)), member("c", term(3))},
		Bootstrap:       {empty("a"), empty("b"), empty("c")},
		RecoveryAbsent:  {member("a", func(r *Report) { r.BoundTo = 201 })},
		OnlyQuarantined: {member("a", firstVoters("a"), func(r *Report) { r.Aside = true })},
		ForkedVoters:    {member("a", term(2), newVoters("a c")), member("b", term(3), newVoters("b c"))},
		OutdatedQuorum:  {member("a", firstVoters("a"), term(3)), member("b", term(2), newVoters("b c"))},
		SingleVoters:    {member("a", firstVoters("a")), member("b", inCluster(200), firstVoters("b"))},
		RecoveryBlocked: {member("a"), member("b"), member("c", inCluster(201), term(2))},
		RivalClusters:   {member("a"), member("b", inCluster(200))},
		WinnerAbsent:    {member("a"), member("b", inCluster(200), unused)},
		WinnerDisplaced: {member("a"), member("b", inCluster(200), unused), member("c", inCluster(200), unused)},

		SwappedDirectory: {member("a"), member("b", func(r *Report) { r.ID = 'c' })},
		UntrustedLogs:    {member("a"), member("b", func(r *Report) { r.Health = Doubtful })},
		DifferentVoters:  {empty("a"), empty("b", firstVoters("a b"))},
		NoQuorum:         {member("a"), empty("b"), empty("c")},
		TooFewMembers:    {empty("a", firstVoters("a"), func(r *Report) { r.Configured = 2 })},
		VotersMissing:    {empty("a"), empty("b")},
	}
	for want := Continue; want <= VotersMissing; want++ {
		reports := slices.Clone(examples[want])
		d := Decide(reports)
		if d.Reason != want || (d.Source.Name == "b") != (want < Bootstrap) {
			t.Errorf("got reason %d with the log of %q, want reason %d", d.Reason, d.Source.Name, want)
		}
		if !reflect.DeepEqual(reports, examples[want]) {
			t.Errorf("reason %d: Decide has changed its input", want)
		}
	}
}
