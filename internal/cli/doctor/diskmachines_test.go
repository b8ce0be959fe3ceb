// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/disklog"
)

func TestDiskMachineIsReportedOnce(t *testing.T) {
	daemon := func(name, text string, commits bool) Daemon {
		o := disklog.Overview{Name: "db"}
		if text != "" {
			o.Findings = []disklog.Finding{{Kind: disklog.KindTransfer, Text: text}}
		}
		data := api.DataState{Commits: commits, DiskMachines: &api.DiskMachines{Machines: []disklog.Overview{o}}}
		return Daemon{Name: name, status: &api.Status{Data: data, MachineProblems: &api.MachineProblems{Waiting: 1}}}
	}
	got := JudgeHosts([]Daemon{
		daemon("a", "old", false), daemon("b", "1 MiB", true), daemon("c", "2 MiB", true),
	}, time.Now(), Text)
	if len(got) != 1 || got[0].Text != "1 MiB" {
		t.Errorf("a transfer: %+v", got)
	}
	got = JudgeHosts([]Daemon{daemon("a", "", true), {Name: "b"}}, time.Now(), Text)
	if len(got) != 1 || got[0].Daemon != "a" {
		t.Errorf("a store that is opening: %+v", got)
	}
}
