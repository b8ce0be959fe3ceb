// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"encoding/json"
	"strings"
	"testing"

	"evensong/internal/admin/api"
)

// TestMergeMetrics: each family appears once, with the samples of all daemons.
func TestMergeMetrics(t *testing.T) {
	text := func(s string) json.RawMessage { b, _ := json.Marshal(s); return b }
	var got strings.Builder
	err := MergeMetrics(&got, []Answer{
		{Name: "a", Answer: text("# HELP x about x\n# TYPE x counter\nx{to=\"all\"} 1\nx{to=\"one\"} 2\n# HELP y about y\n# TYPE y gauge\ny 3\n")},
		{Name: "b", Answer: text("# HELP x about x\n# TYPE x counter\nx{to=\"all\"} 4\n")},
		{Name: "c", Error: &api.Error{Text: "gone"}},
	})
	const want = `# HELP evensong_up 1 if the daemon has answered.
# TYPE evensong_up gauge
evensong_up{daemon="a"} 1
evensong_up{daemon="b"} 1
evensong_up{daemon="c"} 0
# HELP x about x
# TYPE x counter
x{daemon="a",to="all"} 1
x{daemon="a",to="one"} 2
x{daemon="b",to="all"} 4
# HELP y about y
# TYPE y gauge
y{daemon="a"} 3
`
	if err != nil || got.String() != want {
		t.Errorf("%v, got\n%s\nwant\n%s", err, &got, want)
	}
}
