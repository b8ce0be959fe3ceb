// SPDX-License-Identifier: Apache-2.0

package replica

import "math"

// Beside a daemon of 0.1.0, states cannot say that a disk is damaged. A damaged replica then sends a state in disguise,
// from which every release concludes the right thing: the replica does not count, and no data bootstraps beside it.
// If its data is recovered, older data must not continue either.

// disguiseShift leads from a recovered epoch to the recovered one just before it.
const disguiseShift = 2

// unchecked returns e for replicas that know no damaged disks. A damaged replica poses as one without a vote that has
// updates.
//
// If its data is recovered, it poses as the holder of a recovery just before that one. All seats there are vacant, so
// it never has a quorum. It has no last term, so it is a donor only if an operator chooses it. It misses most of its
// daemons, which stops a bootstrap however short its log is.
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

// takeDisguise restores the epoch and the health in an unchecked state of recovered data. No other log has a list
// in which no voter counts. The replicas still choose as older releases do.
func (e *logSummary) takeDisguise() {
	if e.votes && e.list.count() == 0 {
		e.epoch += disguiseShift
		e.health = Damaged
		e.blank = false
	}
}
