// SPDX-License-Identifier: Apache-2.0

package data

import (
	"testing"

	"evensong/internal/admin"
)

// The preview offers no recovery while a missing voter runs. Other daemons do not matter.
func TestNoRecoveryBesideRunningVoter(t *testing.T) {
	for running, refuses := range map[string]bool{"b": true, "c": false} {
		s := &admin.Status{Missing: []admin.Member{{Name: running, Running: true}}}
		s.Data.Voters = []admin.DataVoter{{Name: "a"}, {Name: "b"}}
		if err := checkApart(s); (err != nil) != refuses {
			t.Errorf("%s runs: %v", running, err)
		}
	}
}
