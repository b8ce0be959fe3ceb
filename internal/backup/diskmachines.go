// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"fmt"

	"evensong/internal/proto/disklog"
	"evensong/internal/shared/amount"
)

// The daemons have only the recent operations of a disk machine, so no backup has its state.

func diskMachineName(space, name string) string { return fmt.Sprintf("%q in space %q", name, space) }

func diskMachinesText(names []string) string {
	return fmt.Sprintf("%s (%s)", amount.Of(len(names), "disk machine"), list(names, len(names)))
}

// Warning says which disk machines the export cannot save, and how to save them. It is empty if there are none.
func (x *Exported) Warning() string {
	if len(x.DiskMachines) == 0 {
		return ""
	}
	return "this export lacks the state of " + diskMachinesText(x.DiskMachines) + "; " + disklog.BackupAdvice
}

// warnOfDiskMachines says what an import does to the disk machines of the file.
func (b *backup) warnOfDiskMachines(o *ImportOptions) {
	var names []string
	for _, s := range b.spaces {
		for _, m := range s.machines {
			if disklog.IsBase(m.base) {
				names = append(names, diskMachineName(s.name, m.name))
			}
		}
	}
	if names != nil {
		o.warn("the backup lacks the state of %s, and an import changes no store. If it writes such a log, the copies "+
			"stop, and all members must open their stores again. A store that is newer than the backup is refused. "+
			"Only a program's own copy of its store has the state. %s", diskMachinesText(names), disklog.RollbackAdvice)
	}
}
