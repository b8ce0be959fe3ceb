// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"slices"

	"evensong/internal/proto/update"
)

// A daemon lacks storage if it has no disk, and its operator has not chosen memory either. Such a voter copies the data
// and votes, so that a cluster in memory survives its upgrade, and so that voters can change. But no client may get an
// acknowledgement that depends on it:
//
//   - If the other voters with the log are a quorum, only their holds commit entries.
//   - Otherwise its hold counts. The owner then refuses its clients' updates, and withholds the answers to those that
//     are under way.
//
// Replicas of 0.8.0 do not know the first rule, and commit earlier. So a read index counts all holds.

// lacksStorage reports whether a member has said so in its state.
func (m *Machine) lacksStorage(name string) bool { return slices.Contains(m.withoutStorage, name) }

// isBacked reports whether a quorum can commit without a voter that lacks storage.
func (m *Machine) isBacked() bool {
	return len(m.withoutStorage) == 0 || m.deciders().Majority(func(v Voter) bool {
		return !m.lacksStorage(v.Name) && m.canWrite(v) && (m.holders.has(v) || m.holdsSoon(v))
	})
}

// holdsSoon reports whether a voter was in the last term of the chosen log, so that its hold is only a write away. A
// copy can take long, or never end.
func (m *Machine) holdsSoon(v Voter) bool {
	return !m.isAbstaining(v.Name) && slices.ContainsFunc(m.states, func(s logSummary) bool {
		isCurrent := s.Health == Sound && s.HasLog == m.best.HasLog && s.LastTerm == m.best.LastTerm
		return isCurrent && v.Is(Voter{Name: s.Name, ID: s.ID})
	})
}

// noteUnbacked follows a rise of the committed position.
func (m *Machine) noteUnbacked() {
	if !m.isBacked() {
		m.unbacked = m.committed
	}
}

// UnbackedVoters returns the voters without storage that the present quorum needs.
func (m *Machine) UnbackedVoters() []string {
	if m.state != StateStarted || m.isBacked() {
		return nil
	}
	return slices.DeleteFunc(m.deciders().Counting(), func(name string) bool { return !m.lacksStorage(name) })
}

// UnbackedThrough returns the position after the last entry that has committed in such a quorum.
func (m *Machine) UnbackedThrough() update.Position { return m.unbacked }

// HasVoterOnDisk reports whether a connected voter keeps the log on a disk.
func (m *Machine) HasVoterOnDisk() bool {
	return slices.ContainsFunc(m.holders, func(h holder) bool { return h.through != inMemory && m.voters().HasName(h.Name) })
}

// recount applies a change of the voters that can write.
func (m *Machine) recount() {
	if len(m.withoutStorage) > 0 {
		m.start()
		m.commit()
	}
}
