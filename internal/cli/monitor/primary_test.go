// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"strings"
	"testing"

	"evensong/internal/admin/api"
)

// TestStatusPrimary: with a rule, the text has yes or no, with the daemon's reason. Without one, it is empty.
func TestStatusPrimary(t *testing.T) {
	for _, x := range []struct{ primary, reason, want string }{
		{"yes", "the majority of the configured daemons is connected", "yes: the majority of the configured daemons is connected"},
		{"no", "PrimaryRule is missing from the file of c", "no: PrimaryRule is missing from the file of c"},
		{"no", "", "no"},
		{"unclaimed", "", ""},
		{"", "", ""},
	} {
		primary, want := x.primary, x.want
		var b strings.Builder
		if err := writeStatus(&b, 1000, &Report{Status: &api.Status{Primary: primary, PrimaryReason: x.reason}}); err != nil {
			t.Fatal(err)
		}
		got := ""
		for line := range strings.Lines(b.String()) {
			if f := strings.Fields(line); len(f) > 0 && f[0] == "primary" {
				got = strings.Join(f[1:], " ")
			}
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", primary, got, want)
		}
	}
}
