// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"reflect"
	"testing"

	"evensong/internal/proto/evs"
	"evensong/internal/testing/testrelease"
)

// Level 2 is frozen: it stands for rules 5, and the state message of release 0.6.0 keeps its meaning and its bytes.
func TestLevel2AsReleased(t *testing.T) {
	if RulesOf(evs.Level2) != 5 {
		t.Errorf("FROZEN: level 2 has rules %d, want 5; rules 6 need a later level", RulesOf(evs.Level2))
	}
	want := level1Messages()["state with a file"]
	want.kind, want.LastChange = kindLevel2State, 96
	sent := appendFullState(nil, want.kind, want.ring, &want.logSummary)
	got, err := parse(testrelease.Frozen(t, testrelease.WithSites, "state", sent))
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("FROZEN: %v:\n got %+v\nwant %+v", err, got, want)
	}
}
