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
//   - If the other connected voters are a quorum, only their holds commit entries.
//   - Otherwise its hold counts. The owner then refuses its clients' updates, and withholds the answers to those that
//     are under way.
//
// The first rule only delays commits, so replicas that do not know it stay compatible.

// lacksStorage reports whether a member has said so in its state.
func (m *Machine) lacksStorage(name string) bool { return slices.Contains(m.withoutStorage, name) }

// isBacked reports whether a quorum can commit without a voter that lacks storage.
func (m *Machine) isBacked() bool {
	return len(m.withoutStorage) == 0 || m.deciders().Majority(func(v Voter) bool {
		return !m.lacksStorage(v.Name) && v.Is(m.voter(v.Name)) && m.canWrite(v) && !m.isAbstaining(v.Name)
	})
}

// UnbackedVoters returns the voters without storage that the present quorum needs.
func (m *Machine) UnbackedVoters() []string {
	if m.state != StateStarted || m.isBacked() {
		return nil
	}
	return slices.DeleteFunc(m.deciders().Counting(), func(name string) bool { return !m.lacksStorage(name) })
}

// UnbackedThrough returns the position after the last entry that has committed in such a quorum.
func (m *Machine) UnbackedThrough() update.Position { return min(m.unbacked, m.committed) }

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
