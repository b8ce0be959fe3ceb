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
		"a yes":                            {Name: "a", Complete: true},
		"e no: its store no: it is needed": {Name: "e", Store: "its store", MustStay: "it is needed"},
		"f yes yes":                        {Name: "f", Complete: true, MayStop: true},
		"b unknown":                        {Name: "b", Unconfirmed: true},
		"c no: it does not count":          {Name: "c", Vacant: true},
		"d no: its release":                {Name: "d", Outdated: true},
	} {
		got := oneLine(run(t, func(w io.Writer) error { return writeVoters(w, []api.DataVoter{voter}) }))
		if !strings.HasPrefix(got, "VOTER COMPLETE MAY STOP "+want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
