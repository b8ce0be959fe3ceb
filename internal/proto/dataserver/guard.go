// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"fmt"
	"maps"
	"slices"

	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
	"evensong/internal/proto/frame"
)

// While a port for etcd's clients demands credentials, the space of the store is guarded: other clients need an access
// rule for it, at all daemons. A daemon with rules demands that for every space. So the guard concerns the clients of
// daemons without rules, which are called unruled here.
//
// A read is judged by the state that answers it. A state that has no guard yet lacks all later updates, too. An update
// is judged before it enters the log, and only by a state that has caught up: see Input.Current.

// GuardText says why the guard refuses a request, and which rule permits it.
func GuardText(at access.Point) string {
	return fmt.Sprintf("the port for etcd's clients demands credentials, so other clients need an access rule for the "+
		"space %q; an operator can add: allow %v space=%[1]s, with a condition such as cert=NAME. "+
		"With one rule, all other spaces need rules, too", data.StoreSpace, at)
}

// hides reports whether a state refuses a space to unruled clients. The state may be nil.
func hides(s *data.State, space string) bool {
	return space == data.StoreSpace && s.Store().IsGuarded()
}

// endHidden ends a copy if the guard refuses it, and reports whether it did.
func (m *Machine) endHidden(c *copying) bool {
	if !c.unruled || !hides(m.state, c.object.space) {
		return false
	}
	m.reject(c.conn, frame.ErrRejectAuth, frame.NativeOpen, c.id, GuardText(access.Read))
	m.drop(c)
	return true
}

// observeGuard ends the copies that a new guard refuses, before the next update can reach them.
func (m *Machine) observeGuard() {
	was := m.guarded
	if m.guarded = m.state.Store().IsGuarded(); was || !m.guarded {
		return
	}
	for _, id := range m.all.ids {
		copies := m.conns[id].copies
		for _, n := range slices.Sorted(maps.Keys(copies)) {
			m.endHidden(copies[n])
		}
	}
}
