// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"slices"

	"evensong/internal/admin/api"
	"evensong/internal/proto/disklog"
	"evensong/internal/shared/inproc"
	"evensong/replicated"
)

// DiskMachine describes the stores of a replicated.DiskMachine. Its numbers are about a second old.
type DiskMachine struct {
	Space, Name string
	Stores      []replicated.StoreStatus // that run, sorted by name
	Absent      []string                 // members without a running store

	Roster  []string // members whose stores count as copies
	Copies  int      // how many stores must have synced an operation before the daemons drop it
	Refused []string // members whose last store was refused

	// LogBytes is the size of the log, and LogLimit the size at which operations wait. They are zero if no store runs.
	LogBytes, LogLimit uint64
}

// addDiskMachines adds the disk machines to a status, with the problems that the program does not report itself.
func (d *Daemon) addDiskMachines(s *Status, data *api.DataState) {
	for _, o := range data.CurrentDiskMachines() {
		m := DiskMachine{Space: o.Space, Name: o.Name, Absent: o.Absent, LogBytes: o.LogBytes, LogLimit: o.LogLimit}
		m.Roster, m.Refused = o.Roster, o.Refused
		m.Copies = o.Copies
		for _, x := range o.Stores {
			m.Stores = append(m.Stores, replicated.StoreStatus{
				Name: x.Name, Address: x.Address, State: replicated.StoreState(x.State), Empty: x.Empty,
				Index: x.Index, Synced: x.Synced, Lag: x.Lag, Received: x.Received, Stuck: x.Hung,
				DiffersFrom: x.DiffersFrom,
			})
		}
		s.DiskMachines = append(s.DiskMachines, m)
		for _, f := range o.Findings {
			if !d.isReported(&o, &f) {
				s.Problems = append(s.Problems, f.Text+"; "+f.Next)
			}
		}
	}
}

// isReported reports whether the program has its own text for a finding. That one can have more details.
func (d *Daemon) isReported(o *disklog.Overview, f *disklog.Finding) bool {
	reports := func(kind inproc.ProblemKind) bool { return d.host.Control().ProgramReports(o, kind) }
	isAboutOthers := slices.ContainsFunc(f.Members, func(name string) bool {
		isLocal := func(s disklog.StoreOverview) bool { return s.Local && s.Name == name }
		return name != d.Name() && !slices.ContainsFunc(o.Stores, isLocal)
	})
	switch f.Kind {
	case disklog.KindDiverged:
		return reports(inproc.ProblemDiverged)
	case disklog.KindRedundancy:
		return reports(inproc.ProblemRedundancy)
	case disklog.KindFull:
		return reports(inproc.ProblemCapacity)
	case disklog.KindCopies, disklog.KindSaved:
		return false
	case disklog.KindAbsent, disklog.KindRefused:
		return !isAboutOthers && (reports(inproc.ProblemWaiting) || reports(inproc.ProblemStopped))
	}
	return !isAboutOthers && reports(inproc.ProblemWaiting)
}
