// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"fmt"
	"maps"
	"slices"

	"evensong/internal/proto/disklog"
	"evensong/internal/shared/amount"
	"evensong/internal/shared/termsafe"
)

// The daemons have only the recent operations of a disk machine, so no backup has its state.

func diskMachineName(space, name string) string { return fmt.Sprintf("%q in space %q", name, space) }

func diskMachinesText(names []string) string { return counted(names, "disk machine") }

// counted returns the number of things, and their first names in parentheses.
func counted(names []string, noun string) string {
	return fmt.Sprintf("%s (%s)", amount.Of(len(names), noun), list(names, len(names)))
}

// Warning says which disk machines the export cannot save, and how to save them. It is empty if there are none.
func (x *Exported) Warning() string {
	if len(x.DiskMachines) == 0 {
		return ""
	}
	return "this export lacks the state of " + diskMachinesText(x.DiskMachines) + "; " + disklog.BackupAdvice
}

// diskMachines names the disk machines whose logs the space has.
func (s *space) diskMachines() (names []string) {
	for _, m := range s.machines {
		if m.isOnDisk {
			names = append(names, diskMachineName(s.name, m.name))
		}
	}
	return names
}

// warnOfDiskMachines says what an import does to the disk machines whose logs it writes. Call it after keepDiskLogs.
func (b *backup) warnOfDiskMachines(o *ImportOptions) {
	var names []string
	for _, s := range b.spaces {
		names = append(names, s.diskMachines()...)
	}
	if names != nil {
		o.warn("the backup lacks the state of %s, and an import changes no store. An imported log continues when "+
			"all members have opened their stores. A store that is newer than the backup is refused. "+
			"In place of an export, %s", diskMachinesText(names), disklog.BackupAdvice)
	}
}

// keepDiskLogs leaves out the machines of the file whose names have the complete log of a disk machine in the space.
// An old log cannot roll the stores back, so writing it would only make them useless.
func (s *space) keepDiskLogs(found map[string]*machine) {
	for _, name := range slices.Sorted(maps.Keys(found)) {
		if found[name].isOnDisk {
			s.keptLogs = append(s.keptLogs, termsafe.Name(name))
		}
	}
	s.machines = slices.DeleteFunc(s.machines, func(m *machine) bool {
		return found[m.name] != nil && found[m.name].isOnDisk
	})
}

// keptLogsSummary returns the end of a summary.
func (s *space) keptLogsSummary() string {
	if len(s.keptLogs) == 0 {
		return ""
	}
	return "; kept the log of " + diskMachinesText(s.keptLogs) +
		", because an import cannot roll stores back; to replace such a log, delete its machine first"
}
