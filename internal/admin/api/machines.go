// SPDX-License-Identifier: Apache-2.0

package api

// MachineProblems counts the state machines with problems in the program that embeds a daemon. It has no names and no
// errors, because these can quote the program's data.
type MachineProblems struct {
	Stopped  int `json:"stopped"`  // the program's copy has stopped
	Snapshot int `json:"snapshot"` // snapshots fail
	Capacity int `json:"capacity"` // the next snapshot needs most of its capacity

	Waiting int `json:"waiting,omitempty"` // KeepMachine has no copy, or the program's store is not ready or hangs

	// These counts are about disk machines. DataState.DiskMachines describes their problems.
	Diverged   int `json:"diverged,omitempty"`   // the program's store has other results than another one
	Redundancy int `json:"redundancy,omitempty"` // too few stores run for a trim of the log
}

// Findings returns one finding for each kind of problem that the daemon's data does not show. p may be nil.
func (p *MachineProblems) Findings() (out []Finding) {
	if p == nil {
		return nil
	}
	find := func(count int, k Kind) {
		if count > 0 {
			out = append(out, k.finding())
		}
	}
	find(p.Stopped, KindStopped)
	find(p.Snapshot, KindSnapshots)
	find(p.Capacity, KindCapacity)
	return out
}

// WhyNotReady says which problem of the program fails /readyz?machines=true. The result is empty if none does.
func (p *MachineProblems) WhyNotReady() string {
	for _, f := range p.Findings() {
		if f.Level == Failure {
			return f.String()
		}
	}
	switch {
	case p != nil && p.Diverged > 0:
		return "the store of a disk machine has diverged; follow the advice in the program's log"
	case p != nil && p.Waiting > 0:
		return "a state machine is opening, or its store is not ready; if this lasts, follow the advice in the program's log"
	}
	return ""
}
