// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"errors"
	"fmt"

	"evensong/internal/proto/peers"
)

// CheckInvariants states what holds between inputs.
func (m *Machine) CheckInvariants() error {
	bad := func(format string, args ...any) error { return fmt.Errorf("membership: "+format, args...) }
	if m.known < m.table.Ring.Seq {
		return bad("known ring sequence %d below that of the ring %v", m.known, m.table.Ring)
	}
	if m.table.Ring.Seq != 0 && !m.table.Members.Has(0) {
		return bad("not a member of my configuration")
	}
	if m.refusing && m.unstoredAt == never {
		return bad("out of all rings for want of a stored number, and not since when")
	}
	forming := m.state == StateCommit || m.state == StateRecover
	if forming != (m.attempt != nil) {
		return bad("attempt %v in state %v", m.attempt, m.state)
	}
	if m.state == StateGather && !m.proposal.Has(0) {
		return bad("my proposal is without me")
	}
	if forming && (!m.attempt.set.Has(0) || m.attempt.ring.Seq <= m.table.Ring.Seq || m.attempt.ring.Seq > m.known) {
		return bad("attempt %v with known %d, ring %v", m.attempt.ring, m.known, m.table.Ring)
	}
	recoversUnstored := m.state == StateRecover && m.stored < m.attempt.ring.Seq
	if recoversUnstored || (m.state == StateOperational && m.stored < m.table.Ring.Seq) {
		return bad("ring %v is not stored (%d)", m.table.Ring, m.stored)
	}
	name := m.twice(&m.proposal)
	if name == "" && m.table.Members != m.proposal {
		name = m.twice(&m.table.Members)
	}
	if name != "" {
		return bad("two incarnations of %q together", name)
	}
	if m.detector.StaysOut() && m.state == StateGather && m.proposal.Len() > 1 {
		return bad("I stay out, and propose a ring with others")
	}
	return errors.Join(m.table.CheckInvariants(), m.detector.CheckInvariants(), m.gate.CheckInvariants())
}

// twice returns a name that two daemons of a set have; empty: there is none.
func (m *Machine) twice(c *peers.Set) string {
	for i, a := range m.table.Order {
		if !c.Has(a) {
			continue
		}
		name := m.table.Rows[a].ID.Name
		for _, b := range m.table.Order[i+1:] {
			if m.table.Rows[b].ID.Name == name && c.Has(b) {
				return name
			}
		}
	}
	return ""
}
