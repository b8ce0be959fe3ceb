// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"io"
	"strings"
	"testing"

	"evensong/internal/admin/api"
)

func TestVotersSayWhyTheyAreIncomplete(t *testing.T) {
	for want, voter := range map[string]api.DataVoter{
		"a yes":                   {Name: "a", Complete: true},
		"b unknown":               {Name: "b", Unconfirmed: true},
		"c no: it does not count": {Name: "c", Vacant: true},
		"d no: its release":       {Name: "d", Outdated: true},
	} {
		got := oneLine(run(t, func(w io.Writer) error { return writeVoters(w, []api.DataVoter{voter}) }))
		if !strings.HasPrefix(got, "VOTER COMPLETE "+want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
