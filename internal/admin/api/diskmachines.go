// SPDX-License-Identifier: Apache-2.0

package api

import "evensong/internal/proto/disklog"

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
