// SPDX-License-Identifier: Apache-2.0

package control

import (
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/membership"
	"evensong/internal/proto/order"
	"evensong/internal/proto/session"
	"evensong/internal/server/seal"
	"evensong/internal/testing/testtext"
)

// TestReasonsAreDocumented: the reasons that the log, a status and the metrics give are those in the tables of the
// manual.
func TestReasonsAreDocumented(t *testing.T) {
	var closed, changed, ignored []string
	for r := session.Running + 1; !strings.HasPrefix(r.String(), "Reason("); r++ {
		closed = append(closed, r.String())
	}
	for r := membership.ReasonStart; r <= membership.ReasonRetry; r++ {
		changed = append(changed, r.String())
	}
	for d := order.Drop(1); !strings.HasPrefix(d.String(), "Drop("); d++ {
		ignored = append(ignored, d.String())
	}
	for v := seal.Sealed; v <= seal.Silent; v++ {
		ignored = append(ignored, v.String())
	}
	for _, table := range []struct {
		page, heading string
		want          []string
	}{
		{"metrics.md", "## Why a client's session ended", closed},
		{"metrics.md", "## Why the membership changed", changed},
		{"metrics.md", "## Reasons", ignored},
	} {
		got := firstColumn(t, table.page, table.heading)
		for _, reason := range table.want {
			i := slices.Index(got, reason)
			if i < 0 {
				t.Errorf("docs/%s, %q lacks the reason `%s`", table.page, table.heading, reason)
				continue
			}
			got = slices.Delete(got, i, i+1)
		}
		if len(got) > 0 {
			t.Errorf("docs/%s, %q has reasons twice, or that do not exist: %q", table.page, table.heading, got)
		}
	}
}

// firstColumn is the code in the first column of the tables below a heading.
func firstColumn(t *testing.T, page, heading string) (code []string) {
	t.Helper()
	b := testtext.ReadFile(t, "../../../docs/"+page)
	_, section, found := strings.Cut(string(b), "\n"+heading+"\n")
	if !found {
		t.Fatalf("docs/%s has no heading %q", page, heading)
	}
	section, _, _ = strings.Cut(section, "\n## ")
	for line := range strings.Lines(section) {
		if cells := strings.Split(line, "|"); len(cells) > 2 {
			for i, s := range strings.Split(cells[1], "`") {
				if i%2 == 1 {
					code = append(code, s)
				}
			}
		}
	}
	return code
}
