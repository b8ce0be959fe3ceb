// SPDX-License-Identifier: Apache-2.0

package control

import (
	"cmp"
	"slices"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/disklog"
	"evensong/internal/shared/inproc"
)

// openingTime is how long a rolling restart waits for a member that has not called OpenDiskMachine. It counts from
// the moment at which the daemon has the state machine in its data.
const openingTime = time.Minute

// diskMachines describes the disk machines, or returns nil if there are none. out must have the members.
func (c *Control) diskMachines(st *state, out *api.Status, r advice.Reader) *api.DiskMachines {
	logs := st.disks.Logs
	if len(logs) == 0 {
		return nil
	}
	me := disklog.Daemon{
		Name: c.LongName(st.Me.Name), IsEmbedded: st.cfg.BesideProgram,
		IsNew: st.now < 2*time.Duration(st.data.Lease), IsExpecting: st.now < st.disksSince+openingTime,
	}
	for _, m := range slices.Concat(out.Members, out.Missing) {
		me.Others = append(me.Others, c.LongName(m.Name))
	}
	all := &api.DiskMachines{Total: len(logs), Problems: map[string]int{}, Stores: map[string]int{}}
	for _, entries := range logs {
		o := entries.Overview(st.disks.Epoch, st.disks.Owner, r)
		me.HasTried = c.ProgramReports(&o, inproc.ProblemWaiting) || c.ProgramReports(&o, inproc.ProblemStopped)
		all.Incomplete = cmp.Or(all.Incomplete, o.WhyIncomplete(&me))
		all.NotReady = cmp.Or(all.NotReady, o.WhyNotReady(&me))
		for _, f := range o.Findings {
			all.Problems[f.Kind]++
		}
		for _, s := range o.Stores {
			if me.Owns(&s) {
				all.Stores[s.State]++
				all.Lag = max(all.Lag, s.Lag)
				all.Received += s.Received
			}
		}
		all.Machines = append(all.Machines, o)
	}
	slices.SortStableFunc(all.Machines, func(a, b disklog.Overview) int {
		return cmp.Compare(min(len(b.Findings), 1), min(len(a.Findings), 1))
	})
	all.Machines = all.Machines[:min(len(all.Machines), api.MaxDiskMachines)]
	return all
}

// ProgramReports reports whether the program that embeds the daemon has a kind of problem with a disk machine.
func (c *Control) ProgramReports(o *disklog.Overview, kind inproc.ProblemKind) bool {
	return c.Machines.Has(inproc.Problem{Space: o.Space, Machine: o.Name, Kind: kind})
}

// machineProblems counts the problems of state machines. It returns nil unless a program embeds the daemon.
func (c *Control) machineProblems(st *state) *api.MachineProblems {
	if !st.cfg.BesideProgram {
		return nil
	}
	p := &api.MachineProblems{
		Stopped:    c.Machines.Count(inproc.ProblemStopped),
		Snapshot:   c.Machines.Count(inproc.ProblemSnapshot),
		Capacity:   c.Machines.Count(inproc.ProblemCapacity),
		Waiting:    c.Machines.Count(inproc.ProblemWaiting),
		Diverged:   c.Machines.Count(inproc.ProblemDiverged),
		Redundancy: c.Machines.Count(inproc.ProblemRedundancy),
	}
	for _, l := range st.disks.Logs { // Capacity is about snapshots, and a full log has a finding of its own
		full := inproc.Problem{Space: l.Space, Machine: l.Name, Kind: inproc.ProblemCapacity}
		if p.Capacity > 0 && c.Machines.Has(full) {
			p.Capacity--
		}
	}
	return p
}
