// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"strings"
	"testing"

	"evensong/internal/admin/api"
)

func TestTransferText(t *testing.T) {
	for want, transfer := range map[string]api.DataTransfer{
		"c has 50.0 of 200.0 MiB from a":        {Bytes: 50 << 20, Size: 200 << 20},
		"c has 12 updates left to fetch from a": {Bytes: 200 << 20, Size: 200 << 20, Updates: 12},
		"(2 restarts)":                          {Size: 1, Restarts: 2, Trouble: "outpaced"},
		"; updates came":                        {Size: 1, Trouble: "outpaced"},
		"; it has stalled: check":               {Size: 1, Trouble: "stalled"},
	} {
		transfer.Name = "c"
		transfer.Donor = "a"
		s := &api.Status{Data: api.DataState{Transfers: []api.DataTransfer{transfer}}}
		if got := oneLine(statusOf(&Report{Status: s})); strings.Count(got, want) != 1 {
			t.Errorf("%+v gives %q, want %q", transfer, got, want)
		}
	}
}
