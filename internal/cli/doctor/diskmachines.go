// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"strings"

	"evensong/internal/proto/disklog"
)

// judgeDiskMachines reports each problem of a disk machine once. All daemons see it, but at different moments, so their
// numbers can differ.
func judgeDiskMachines(daemons []Daemon) (out []Finding) {
	isTold := map[[3]string]bool{}
	var opening []string
	for _, d := range daemons {
		s := d.status
		if s == nil {
			continue
		}
		isExplained := !s.Data.Commits
		for _, o := range s.Data.CurrentDiskMachines() {
			for _, f := range o.Findings {
				key := [3]string{o.Space, o.Name, f.Kind}
				if !isTold[key] {
					out = append(out, Finding{Daemon: "all", Text: f.Text, Next: f.Next, Failure: f.Failure})
				}
				isTold[key] = true
				isExplained = isExplained || explainsWait[f.Kind]
			}
		}
		waits := s.MachineProblems != nil && s.MachineProblems.Waiting > 0
		waits = waits || (s.Data.DiskMachines != nil && s.Data.DiskMachines.Incomplete != "")
		if waits && !isExplained {
			opening = append(opening, d.Name)
		}
	}
	if opening != nil {
		out = append(out, Finding{
			Daemon: strings.Join(opening, ", "), Text: "a state machine or its store is not ready yet",
			Next: "wait before you stop another member. If this lasts, follow the advice in the program's log",
		})
	}
	return out
}

// explainsWait has the kinds of findings that say why a store is not ready.
var explainsWait = map[string]bool{
	disklog.KindWaiting: true, disklog.KindTransfer: true, disklog.KindHung: true, disklog.KindLag: true,
	disklog.KindAbsent: true, disklog.KindRedundancy: true, disklog.KindRefused: true,
}
