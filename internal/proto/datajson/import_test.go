// SPDX-License-Identifier: Apache-2.0

package datajson

import (
	"strings"
	"testing"

	"evensong/internal/proto/data"
	"evensong/internal/proto/update"
)

// A snapshot has the outcome of an import's step, but not its result. The answer says whether the step took effect.
func TestSnapshotSkipsImport(t *testing.T) {
	r := Request{Do: DoImport, Space: update.StoreSpace, Map: update.StoreMap}
	for outcome, want := range map[update.Outcome]Answer{
		update.Done:     {Outcome: Unknown, Text: "have applied this step"},
		update.Conflict: {Outcome: Busy, Text: "has changed nothing"},
		update.Invalid:  {Outcome: Refused, Text: "have refused"},
	} {
		got := r.Outcome(data.New(1000), data.Answer{Outcome: outcome}, nil)
		if got.Outcome != want.Outcome || !strings.Contains(got.Text, want.Text) {
			t.Errorf("%v: the answer is %s: %q, want %s: %q", outcome, got.Outcome, got.Text, want.Outcome, want.Text)
		}
	}
}
