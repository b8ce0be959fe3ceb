// SPDX-License-Identifier: Apache-2.0

package api

import (
	"fmt"

	"evensong/internal/proto/disklog"
)

// MaxDiskMachines is how many disk machines a status lists.
const MaxDiskMachines = 100

// DiskMachines describes the state machines whose state is in the stores of their programs. A daemon knows them from
// its own data, so the description is out of date while it has no quorum.
type DiskMachines struct {
	Total    int                `json:"total"`
	Machines []disklog.Overview `json:"machines"` // those with findings first
	Problems map[string]int     `json:"problems"` // the number of machines with each kind of finding

	// These fields cover the stores whose programs are connected to this daemon, or have its name.
	Stores   map[string]int `json:"stores"`         // the number in each state
	Lag      uint64         `json:"lag"`            // the greatest one, in operations
	Received uint64         `json:"received_bytes"` // of the running transfers
	// Incomplete says why /readyz?data=true&first=false waits for a store, and NotReady why /readyz?machines=true
	// does. They have no names of users.
	Incomplete string `json:"incomplete,omitempty"`
	NotReady   string `json:"not_ready,omitempty"`
}

// CurrentDiskMachines returns the listed disk machines, unless their description may be out of date.
func (d *DataState) CurrentDiskMachines() []disklog.Overview {
	if d.DiskMachines == nil || !d.Commits {
		return nil
	}
	return d.DiskMachines.Machines
}

// WhyMachinesNotReady says why /readyz?machines=true fails. The result is empty if it passes.
func (s *Status) WhyMachinesNotReady() string {
	why := s.MachineProblems.WhyNotReady()
	if why == "" && s.Data.DiskMachines != nil {
		return s.Data.DiskMachines.NotReady
	}
	return why
}

// judgeDiskMachines reports the problems of the disk machines, and a store that is not ready for no known reason.
func judgeDiskMachines(s *Status) (out []Finding) {
	isExplained := !s.Data.Commits
	for _, o := range s.Data.CurrentDiskMachines() {
		for _, found := range o.Findings {
			k := KindStoreDegraded
			if found.Failure {
				k = KindStoreFails
			}
			f := k.says("%s", found.Text).next(found.Next)
			f.topic = fmt.Sprintf("%q", []string{k.Name, o.Space, o.Name, found.Kind})
			out = append(out, f)
			isExplained = isExplained || explainsWait[found.Kind]
		}
	}
	waits := s.MachineProblems != nil && s.MachineProblems.Waiting > 0
	waits = waits || (s.Data.DiskMachines != nil && s.Data.DiskMachines.Incomplete != "")
	if waits && !isExplained {
		out = append(out, KindOpening.finding())
	} else if m := s.Data.DiskMachines; !isExplained && m != nil && m.NotReady != "" {
		out = append(out, KindStoreDegraded.says("%s", m.NotReady).next(programLog))
	}
	return out
}

// explainsWait has the kinds of findings that say why a store is not ready.
var explainsWait = map[string]bool{
	disklog.KindWaiting: true, disklog.KindTransfer: true, disklog.KindHung: true, disklog.KindLag: true,
	disklog.KindAbsent: true, disklog.KindRedundancy: true, disklog.KindRefused: true,
}
