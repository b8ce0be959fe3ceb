// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"reflect"
	"testing"
	"time"

	"evensong/internal/proto/choice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/lineage"
	"evensong/internal/testing/testrelease"
)

// frozenMessages describes testdata/6dbe0fd1.txt.
func frozenMessages() map[string]message {
	ring := evs.RingID{Seq: 2, Rep: 3}
	terms := Lineage{Family: 11, From: 12, Origins: []lineage.Origin{{Position: 13, Hash: 14}}}
	state := func(k kind, edit func(*message)) message {
		m := message{kind: k, ring: ring, logSummary: logSummary{Report: choice.Report{
			ID: 4, Configured: 5, HasLog: true, Clock: 6, Epoch: 7, LastTerm: evs.RingID{Seq: 1, Rep: 8}, Length: 99,
			List:   List{Since: 10, Voters: []Voter{{Name: "a", ID: 4}, {Name: "b", ID: vacant}}},
			Health: Doubtful, Committed: 98, Lineage: terms, LastChange: 96,
			Previous: List{Since: 9, Voters: []Voter{{Name: "a", ID: 4}}}, UsedThrough: 97, BoundTo: 15,
			Protection: Protection{UsedAt: 17, Resisted: 18},
		}, wait: 3 * time.Second, base: 16, capacity: 19, absent: []absentLease{{holder: 20, rest: time.Second}}}}
		edit(&m)
		return m
	}
	with := func(r choice.Report) logSummary { return logSummary{Report: r} }
	setAside := with(choice.Report{Protection: Protection{Aside: true}})
	return map[string]message{
		"state set aside":        state(kindState, func(m *message) { m.Aside = true }),
		"state with few daemons": state(kindState, func(m *message) { m.LacksMembers = true }),
		"state with a file":      state(kindState, func(m *message) { m.HasFile = true }),
		"state of a new cluster": state(kindState, func(m *message) { m.newCluster = true }),
		"long state":             state(kindLongState, func(m *message) { m.Stray, m.earlierTerms = true, 300 }),

		"long tick": {kind: kindLongTick, ring: ring, at: time.Minute, lease: 2 * time.Second},
		"bootstrap": {kind: kindBootstrap, ring: ring, logSummary: with(choice.Report{Clock: 6})},
		"abstain":   {kind: kindAbstain, ring: ring, logSummary: setAside},
		"lineage":   {kind: kindLineage, ring: ring, from: 95, to: "b", logSummary: with(choice.Report{Lineage: terms})},
		"fetch": {
			kind: kindFetch, ring: ring, from: 4, to: "b", snapshot: 5, offset: 6, until: 7, parts: 8, verify: true,
			checksum: 9,
		},
	}
}

func encodeFrozen(m *message) []byte {
	switch m.kind {
	case kindLongTick:
		return appendTick(m.ring, m.at, m.lease)
	case kindBootstrap:
		return binary.BigEndian.AppendUint64(appendHead(nil, m.kind, m.ring), m.Clock)
	case kindAbstain:
		return append(appendHead(nil, m.kind, m.ring), flag(m.Aside))
	case kindLineage:
		return m.Lineage.Append(appendTransfer(nil, m.kind, m.ring, m.from, m.to))
	case kindFetch:
		return appendFetch(nil, m)
	default:
		return appendState(nil, m.ring, &m.logSummary)
	}
}

// The messages of the previous release keep their meaning and their bytes.
func TestMessagesAsReleased(t *testing.T) {
	for form, want := range frozenMessages() {
		got, err := parse(testrelease.Frozen(t, testrelease.WithLarge, form, encodeFrozen(&want)))
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("FROZEN: %s, %v:\n got %+v\nwant %+v", form, err, got, want)
		}
	}
}
