// SPDX-License-Identifier: Apache-2.0

package statecodec

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
)

func TestNamedZonesAreReported(t *testing.T) {
	now := time.Unix(1e9, 0)
	var decoded time.Time
	err := json.Unmarshal([]byte(`"2027-03-01T09:00:00+01:00"`), &decoded)
	if err != nil {
		t.Fatal(err)
	}
	winter := now.In(time.FixedZone("Europe/London", 0)) // its JSON is that of UTC
	for at, isNamed := range map[time.Time]bool{winter: true, now: false, now.UTC(): false, decoded: false, {}: false} {
		for _, state := range []any{
			&struct{ Next time.Time }{at},
			&struct{ Next *time.Time }{&at},
			&struct{ Next []time.Time }{[]time.Time{{}, at, at}},
			&struct{ Next []*time.Time }{[]*time.Time{nil, &at}},
			&struct{ Next map[time.Time]int }{map[time.Time]int{at: 1}},
			&map[int]struct{ Next [1]time.Time }{1: {[1]time.Time{at}}},
		} {
			s := mustTake(t, state)
			got := strings.Join(s.Unrecorded, "\n")
			isReported := strings.Count(got, "Next has a time in the zone Europe/London") == 1
			if isReported != isNamed || (got != "") != isNamed || s.Table != nil {
				t.Errorf("%T with %v: %q, and the table %q", state, at, got, s.Table)
			}
		}
	}
}
