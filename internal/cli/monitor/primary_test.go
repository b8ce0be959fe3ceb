// SPDX-License-Identifier: Apache-2.0

package monitor

import (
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
		s := &api.Status{Primary: x.primary, PrimaryReason: x.reason}
		if got := rowOf(statusOf(&Report{Status: s}), "primary"); got != x.want {
			t.Errorf("%q: got %q, want %q", x.primary, got, x.want)
		}
	}
}
