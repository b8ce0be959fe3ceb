// SPDX-License-Identifier: Apache-2.0

package flush

// IsMember reports whether the daemon's latest view of a group lists a session, even if that view is still pending.
func (m *Machine) IsMember(group, name string) bool {
	r := m.records[group]
	return r != nil && r.latest[name]
}
