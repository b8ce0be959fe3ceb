// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"cmp"

	"evensong/internal/proto/lineage"
	"evensong/internal/proto/update"
)

// Family returns the first epoch of the data, which identifies it; zero: the replica has no data.
func (m *Machine) Family() update.Epoch {
	if len(m.lists) == 0 {
		return 0
	}
	return cmp.Or(m.lineage.Family, m.epoch)
}

// Terms returns the terms that the log remembers, the oldest first. Unlike the family, they outlast a recovery. The
// caller must not change them.
func (m *Machine) Terms() []lineage.Origin { return m.lineage.Origins }

// olderFamily returns the family if it has begun before the present epoch; otherwise zero.
func (m *Machine) olderFamily() update.Epoch {
	if m.Family() == m.epoch {
		return 0
	}
	return m.Family()
}

// IsAfterConflict reports whether the replicas have begun the present epoch by themselves, in place of an earlier one.
func (m *Machine) IsAfterConflict() bool { return m.olderFamily() != 0 }

// rememberFamily restores the family that was stored for the present epoch. A snapshot without its lineage does not
// name the family, so its data would seem unrelated to that of the other epochs.
func (m *Machine) rememberFamily(family update.Epoch) {
	if family != 0 {
		m.lineage.Family = min(cmp.Or(m.lineage.Family, family), family)
	}
}

// LoggedVoters returns the names in all lists of voters that the log has, the newest last. Names repeat.
func (m *Machine) LoggedVoters() (names []string) {
	for _, list := range m.lists {
		names = append(names, list.Names()...)
	}
	return names
}
