// SPDX-License-Identifier: Apache-2.0

package node

import (
	"evensong/internal/proto/data"
)

// The node refuses updates of a guarded space, and package dataserver the reads: see its file guard.go.

// guarding says whether the node can judge such updates.
type guarding struct {
	current data.Position // length of the log when updates began to commit
	knows   bool          // the state has reached that position
	dropped bool          // an update came before
}

// isGuardable reports whether a guard would refuse a space to the clients of this daemon.
func (m *Machine) isGuardable(space []byte) bool {
	return string(space) == data.StoreSpace && m.sessions.Rules.Empty()
}

// isGuarded reports whether the guard refuses a space to the clients of this daemon.
func (m *Machine) isGuarded(space []byte) bool { return m.data.usage.Guarded && m.isGuardable(space) }

// dropsUnjudged reports whether the node must drop an update, because a guard may be among the entries that the state
// has not applied yet.
func (m *Machine) dropsUnjudged(space []byte) bool {
	g := &m.data.guard
	if g.knows || !m.isGuardable(space) {
		return false
	}
	g.dropped = true
	return true
}

// noteCaughtUp checks whether the state has caught up. Then a repeated status makes clients retransmit at once.
func (m *Machine) noteCaughtUp() {
	d, g := &m.data, &m.data.guard
	if g.knows || !d.status.Commits || d.statuses > 0 || d.progress.Index < g.current {
		return
	}
	if g.knows = true; g.dropped {
		g.dropped, d.reported, d.changed = false, false, true
	}
}
