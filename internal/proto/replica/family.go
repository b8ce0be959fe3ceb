// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"cmp"

	"evensong/internal/proto/update"
)

// Family returns the first epoch of the data, which identifies it; zero: the replica has no data.
func (m *Machine) Family() update.Epoch {
	if len(m.lists) == 0 {
		return 0
	}
	return cmp.Or(m.lineage.family, m.epoch)
}

// LoggedVoters returns the names in all lists of voters that the log has, the newest last. Names repeat.
func (m *Machine) LoggedVoters() (names []string) {
	for _, list := range m.lists {
		names = append(names, list.Names()...)
	}
	return names
}
