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

	"evensong/internal/proto/evs"
)

// level1Messages describes testdata/139d1700.txt.
func level1Messages() map[string]message {
	ring := evs.RingID{Seq: 2, Rep: 3}
	state := func(aside, few, hasFile bool) message {
		return message{kind: kindLevel1State, ring: ring, logSummary: logSummary{
			id: 4, daemons: 5, votes: true, clock: 6, epoch: 7, lastTerm: evs.RingID{Seq: 1, Rep: 8}, length: 99,
			wait: 3 * time.Second, list: List{Since: 10, Voters: []Voter{{"a", 4}, {"b", vacant}}},
			health: Doubtful, committed: 98, lineage: Lineage{family: 11, from: 12, origins: []origin{{13, 14}}},
			previous: List{Since: 9, Voters: []Voter{{"a", 4}}}, usedThrough: 97, boundTo: 15, base: 16,
			Protection: Protection{UsedAt: 17, Resisted: 18, Aside: aside}, capacity: 19,
			few: few, hasFile: hasFile, absent: []absentLease{{holder: 20, rest: time.Second}},
		}}
	}
	setAside := logSummary{Protection: Protection{Aside: true}}
	return map[string]message{
		"state set aside":        state(true, false, false),
		"state with few daemons": state(false, true, false),
		"state with a file":      state(false, false, true),
		"long tick":              {kind: kindLongTick, ring: ring, at: time.Minute, lease: 2 * time.Second},
		"bootstrap":              {kind: kindBootstrap, ring: ring, logSummary: logSummary{clock: 6}},
		"abstain":                {kind: kindAbstain, ring: ring, logSummary: setAside},
	}
}

func encodeLevel1(m *message) []byte {
	switch m.kind {
	case kindLongTick:
		return appendTick(m.ring, m.at, m.lease)
	case kindBootstrap:
		return binary.BigEndian.AppendUint64(appendHead(nil, m.kind, m.ring), m.clock)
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
