// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"time"

	"evensong/internal/proto/data"
)

// Recovered data has a high revision. If it yields to the data from which it was copied, the same store continues with
// a lower one. Watchers would wait for their next revision in silence. The state cannot know that, so a daemon that has
// served the higher revision lifts the store above it.

// lifting has the highest revision that this daemon has served.
type lifting struct {
	store    uint64 // see data.Store.ID
	highest  int64
	underWay bool // the gateway has the request that lifts the store
}

// proposeLift lifts the store if its newest revision is below one that this daemon has served.
func (g *Gateway) proposeLift(now time.Duration, fx *Effects) {
	st := g.state.Store()
	if st == nil {
		return
	}
	l := &g.lift
	if st.ID() != l.store || st.Revision() >= l.highest {
		l.store = st.ID()
		l.highest = st.Revision()
		return
	}
	isNewest := g.status.Commits && g.state.Index() >= g.current
	if !isNewest || l.underWay || st.Frozen() != "" {
		return
	}
	update := data.StoreUpdate{Do: data.StoreImport, Import: &data.Import{Revision: data.Lifted(l.highest, g.state.Term())}}
	r := request{until: now + patience, isLift: true}
	r.Request = Request{Do: DoImport, Space: data.StoreSpace, Map: data.StoreMap, imported: update.Append(nil)}
	l.underWay = true
	g.admit(now, &r, fx)
}
