// SPDX-License-Identifier: Apache-2.0

package explain

import (
	"fmt"
	"strings"
	"testing"

	"evensong/internal/admin/history"
)

// A pipe gets each cause and all evidence. Only a summary omits some.
func TestOnlySummaryOmitsCauses(t *testing.T) {
	x := &Explanation{Before: &Explanation{}}
	for i := range 20 {
		evidence := make([]history.Record, 20)
		evidence[19].Daemon = "witness"
		x.Before.Causes = append(x.Before.Causes, history.Finding{Text: fmt.Sprint("lost d", i), Evidence: evidence})
	}
	for _, summary := range []bool{false, true} {
		out := x.text(summary)
		for _, part := range []string{"lost d19", "witness"} {
			if strings.Contains(out, part) == summary {
				t.Errorf("summary %v, %q:\n%s", summary, part, out)
			}
		}
	}
}
