// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"fmt"
	"strings"
	"testing"

	"evensong/internal/admin/api"
)

func TestTransferText(t *testing.T) {
	for want, transfer := range map[string]api.DataTransfer{
		"c has 50.0 of 200.0 MiB from a":        {Bytes: 50 << 20, Size: 200 << 20},
		"c has 12 updates left to fetch from a": {Bytes: 200 << 20, Size: 200 << 20, Updates: 12},
		"(2 restarts); updates came":            {Size: 1, Restarts: 2, Trouble: "outpaced"},
		"; it has stalled: check":               {Size: 1, Trouble: "stalled"},
	} {
		transfer.Name = "c"
		transfer.Donor = "a"
		var rows []string
		row := func(_, format string, a ...any) { rows = append(rows, fmt.Sprintf(format, a...)) }
		writeDataDetails(row, &api.DataState{Transfers: []api.DataTransfer{transfer}})
		if len(rows) != 1 || !strings.Contains(rows[0], want) {
			t.Errorf("%+v gives %q, want %q", transfer, rows, want)
		}
	}
}
