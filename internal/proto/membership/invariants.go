// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"fmt"
	"slices"
)

// CheckInvariants states what holds between inputs.
func (m *Machine) CheckInvariants() error {
	bad := func(format string, args ...any) error { return fmt.Errorf("membership: "+format, args...) }
	if m.known < m.ring.Seq {
		return bad("known ring sequence %d below that of the ring %v", m.known, m.ring)
	}
	if m.ring.Seq != 0 && !m.confSet.has(0) {
		return bad("not a member of my configuration")
	}
	if !slices.IsSortedFunc(m.order, func(a, b int) int { return m.rows[a].id.Compare(m.rows[b].id) }) || len(m.order) != len(m.byInc) {
		return bad("table out of order")
	}
	if m.refusing && m.unstoredAt == never {
		return bad("out of all rings for want of a stored number, and not since when")
	}
	forming := m.state == StateCommit || m.state == StateRecover
	if forming != (m.attempt != nil) {
		return bad("attempt %v in state %v", m.attempt, m.state)
	}
	if m.state == StateGather && !m.proposal.has(0) {
		return bad("my proposal is without me")
	}
	if forming && (!m.attempt.set.has(0) || m.attempt.ring.Seq <= m.ring.Seq || m.attempt.ring.Seq > m.known) {
		return bad("attempt %v with known %d, ring %v", m.attempt.ring, m.known, m.ring)
	}
	if m.state == StateRecover && m.stored < m.attempt.ring.Seq || m.state == StateOperational && m.stored < m.ring.Seq {
		return bad("ring %v is not stored (%d)", m.ring, m.stored)
	}
	name := m.twice(&m.proposal)
	if name == "" && m.confSet != m.proposal {
		name = m.twice(&m.confSet)
	}
	if name != "" {
		return bad("two incarnations of %q together", name)
	}
	if m.health.StaysOut() && m.state == StateGather && m.proposal.len() > 1 {
		return bad("I stay out, and propose a ring with others")
	}
	return m.health.CheckInvariants()
}

// twice returns a name that two daemons of a set have; empty: there is none.
func (m *Machine) twice(c *set) string {
	for i, a := range m.order {
		if !c.has(a) {
			continue
		}
		name := m.rows[a].id.Name
		for _, b := range m.order[i+1:] {
			if m.rows[b].id.Name == name && c.has(b) {
				return name
			}
		}
	}
	return ""
}
