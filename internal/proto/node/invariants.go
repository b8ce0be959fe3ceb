// SPDX-License-Identifier: Apache-2.0

package node

import "fmt"

// CheckInvariants states what holds between inputs.
func (m *Machine) CheckInvariants() error {
	if err := m.order.CheckInvariants(); err != nil {
		return err
	}
	if err := m.groups.CheckInvariants(); err != nil {
		return err
	}
	if err := m.replica.CheckInvariants(); err != nil {
		return fmt.Errorf("replica: %w", err)
	}
	if s := m.replica.Snapshot(); s.IsFreed() && (m.data.next < s.At || m.data.next > m.replica.Committed()) {
		return fmt.Errorf("the snapshot at %d is freed, but the applied state is at %d", s.At, m.data.next)
	}
	if m.disk != nil {
		err := m.disk.CheckInvariants()
		if err != nil {
			return fmt.Errorf("persist: %w", err)
		}
	}
	for user, id := range m.names {
		c := m.conns[id]
		if (c == nil || c.user != user) && m.departed[id] != user {
			return fmt.Errorf("name %q is taken by session %d, which does not have it (GRP-15)", user, id)
		}
	}
	if err := m.checkPressure(); err != nil {
		return err
	}
	greets := 0
	for _, c := range m.conns {
		if err := c.session.CheckInvariants(); err != nil {
			return fmt.Errorf("session %d: %w", c.id, err)
		}
		if !c.open && !c.closing {
			greets++
		}
	}
	if greets != m.greets {
		return fmt.Errorf("%d connections are in their handshakes, %d counted", greets, m.greets)
	}
	return m.checkUnfinished()
}
