// SPDX-License-Identifier: Apache-2.0

package api

// MachineProblems counts the state machines with problems in the program that embeds a daemon. It has no names and no
// errors, because these can quote the program's data.
type MachineProblems struct {
	Stopped  int `json:"stopped"`  // the program's copy has stopped
	Snapshot int `json:"snapshot"` // snapshots fail
	Capacity int `json:"capacity"` // the next snapshot needs most of its capacity
}

// Findings returns one finding for each kind of problem. p may be nil.
func (p *MachineProblems) Findings() (out []Finding) {
	if p == nil {
		return nil
	}
	find := func(count int, failure bool, text string) {
		if count > 0 {
			out = append(out, Finding{Text: text, Next: "follow the advice in the program's log", Failure: failure})
		}
	}
	find(p.Stopped, true, "the copy of a state machine has stopped")
	find(p.Snapshot, true, "the snapshots of a state machine fail")
	find(p.Capacity, false, "a state machine is running out of capacity")
	return out
}

// WhyNotReady says why /readyz?machines=true fails. The result is empty if it passes.
func (p *MachineProblems) WhyNotReady() string {
	for _, f := range p.Findings() {
		if f.Failure {
			return f.Text + "; " + f.Next
		}
	}
	return ""
}
