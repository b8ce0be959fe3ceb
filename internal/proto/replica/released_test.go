// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/choice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/lineage"
)

// level1Messages describes testdata/139d1700.txt.
func level1Messages() map[string]message {
	ring := evs.RingID{Seq: 2, Rep: 3}
	state := func(aside, few, hasFile bool) message {
		return message{kind: kindLevel1State, ring: ring, logSummary: logSummary{Report: choice.Report{
			ID: 4, Configured: 5, HasLog: true, Clock: 6, Epoch: 7, LastTerm: evs.RingID{Seq: 1, Rep: 8}, Length: 99,
			List:   List{Since: 10, Voters: []Voter{{Name: "a", ID: 4}, {Name: "b", ID: vacant}}},
			Health: Doubtful, Committed: 98, Lineage: Lineage{Family: 11, From: 12, Origins: []lineage.Origin{{Position: 13, Hash: 14}}},
			Previous: List{Since: 9, Voters: []Voter{{Name: "a", ID: 4}}}, UsedThrough: 97, BoundTo: 15,
			Protection:   Protection{UsedAt: 17, Resisted: 18, Aside: aside},
			LacksMembers: few, HasFile: hasFile,
		}, wait: 3 * time.Second, base: 16, capacity: 19, absent: []absentLease{{holder: 20, rest: time.Second}}}}
	}
	setAside := logSummary{Report: choice.Report{Protection: Protection{Aside: true}}}
	return map[string]message{
		"state set aside":        state(true, false, false),
		"state with few daemons": state(false, true, false),
		"state with a file":      state(false, false, true),
		"long tick":              {kind: kindLongTick, ring: ring, at: time.Minute, lease: 2 * time.Second},
		"bootstrap":              {kind: kindBootstrap, ring: ring, logSummary: logSummary{Report: choice.Report{Clock: 6}}},
		"abstain":                {kind: kindAbstain, ring: ring, logSummary: setAside},
	}
}

func encodeLevel1(m *message) []byte {
	switch m.kind {
	case kindLongTick:
		return appendTick(m.ring, m.at, m.lease)
	case kindBootstrap:
		return binary.BigEndian.AppendUint64(appendHead(nil, m.kind, m.ring), m.Clock)
	case kindAbstain:
		return append(appendHead(nil, m.kind, m.ring), flag(m.Aside))
	default:
		return appendFullState(nil, m.kind, m.ring, &m.logSummary)
	}
}

// Level 1 is frozen: it stands for rules 5, and the messages of release 0.5.0 keep their meaning and their bytes.
func TestLevel1AsReleased(t *testing.T) {
	if RulesOf(evs.Level1) != 5 {
		t.Errorf("FROZEN: level 1 has rules %d, want 5", RulesOf(evs.Level1))
	}
	recorded, err := os.ReadFile("testdata/139d1700.txt")
	if err != nil {
		t.Fatal(err)
	}
	for form, want := range level1Messages() {
		b := encodeLevel1(&want)
		if !strings.Contains(string(recorded), fmt.Sprintf("\n%s: %x\n", form, b)) {
			t.Errorf("FROZEN: %s has other bytes than in the release: %x", form, b)
		}
		got, err := parse(b)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("FROZEN: %s, %v:\n got %+v\nwant %+v", form, err, got, want)
		}
	}
}
