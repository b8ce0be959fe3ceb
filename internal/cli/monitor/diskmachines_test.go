// SPDX-License-Identifier: Apache-2.0

package monitor

import (
	"strings"
	"testing"

	"evensong/internal/admin/api"
	"evensong/internal/proto/disklog"
)

func TestStatusShowsStores(t *testing.T) {
	o := disklog.Overview{
		Space: "main", Name: "d\x1bb", State: disklog.LogRunning, LogBytes: 1 << 20, LogLimit: 64 << 20,
		Stores:   []disklog.StoreOverview{{Name: "a\n", State: "receiving", Received: 5 << 20, Index: 3, Lag: 9}},
		Findings: []disklog.Finding{{Text: "the text", Next: "the remedy"}},
	}
	data := api.DataState{Commits: true, DiskMachines: &api.DiskMachines{Total: 2, Machines: []disklog.Overview{o}}}
	for _, write := range []func(*strings.Builder, int, *Report){writeStatus, writeSummary} {
		var out strings.Builder
		write(&out, 120, &Report{Status: &api.Status{Data: data}})
		for _, want := range []string{
			`"d\x1bb" in space "main": running; log 1.0 of 64.0 MiB`,
			`store "a\n" receiving (5.0 MiB so far), index 3, lag 9`,
			"the text", "the remedy", "and 1 more",
		} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("no %q in\n%s", want, &out)
			}
		}
	}
}
