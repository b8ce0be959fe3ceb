// SPDX-License-Identifier: Apache-2.0

package replica

import "math"

// Beside a daemon of 0.1.0, states cannot say that a disk is damaged. A damaged replica then disguises its state, so
// that it does not count and no data bootstraps beside it. If its data is recovered, older data must stop too.

// disguiseShift leads from a recovered epoch to the recovered one just before it.
const disguiseShift = 2

// unchecked returns e for replicas that know no damaged disks. A damaged replica poses as one without a vote that has
// updates.
//
// If its data is recovered, it reports a slightly older recovered epoch, so that it has no vote in its own. All seats
// of its list are vacant, so that epoch has no quorum. It reports no last term, so it is a donor only if an operator
// chooses it. It also reports a huge number of configured daemons, so that no member bootstraps.
func (e *logSummary) unchecked() *logSummary {
	if e.health != Damaged {
		return e
	}
	if !e.epoch.IsRecovered() {
		return &logSummary{id: e.id, daemons: e.daemons, clock: e.clock, length: 2, wait: e.wait, list: e.list}
	}
	var seats List
	for _, name := range e.list.Names() {
		seats.Voters = append(seats.Voters, Voter{name, vacant})
	}
	return &logSummary{
		id: e.id, daemons: math.MaxUint32, votes: true, clock: e.clock, epoch: e.epoch - disguiseShift,
		length: e.length, wait: e.wait, list: seats,
	}
}

// removeDisguises restores the epoch and the health of damaged replicas with recovered data. Only their states have a
// list in which no voter counts. It must follow the choice of a log, which older releases make from the disguises.
func (m *Machine) removeDisguises() {
	for i := range m.states {
		s := &m.states[i]
		if !m.checks && s.votes && s.list.count() == 0 {
			s.epoch += disguiseShift
			s.lineage.family = s.epoch
			s.health = Damaged
			s.blank = false
		}
	}
}
