// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"reflect"
	"testing"

	"evensong/internal/proto/evs"
	"evensong/internal/testing/testrelease"
)

// Level 3 is frozen: it stands for rules 5, and the messages of release 0.7.0 keep their meaning and their bytes.
func TestLevel3AsReleased(t *testing.T) {
	if evs.Level3 != evs.NewFeatures(evs.Level0.Flags(), 3) || RulesOf(evs.Level3) != 5 {
		t.Errorf("FROZEN: level 3 is %#x with rules %d; rules 6 need level 4", uint32(evs.Level3), RulesOf(evs.Level3))
	}
	check := func(form string, sent []byte, want message) {
		got, err := parse(testrelease.Frozen(t, testrelease.WithTCP, form, sent))
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("FROZEN: %s, %v:\n got %+v\nwant %+v", form, err, got, want)
		}
	}
	state := level1Messages()["state with a file"]
	state.kind = kindLevel3State
	state.LastChange, state.earlierTerms = 96, 300
	check("state", appendFullState(nil, state.kind, state.ring, &state.logSummary), state)

	for form, to := range map[string]string{"lineage before the choice": "", "lineage of a snapshot": "b"} {
		terms := message{kind: kindLineage, ring: state.ring, from: 95, to: to}
		terms.Lineage = state.Lineage
		check(form, terms.Lineage.Append(appendTransfer(nil, terms.kind, terms.ring, terms.from, to)), terms)
	}
}
