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
	clock := data.ClockRevision(l.highest, g.state.Term())
	lift := &data.Import{Revision: data.Lifted(l.highest, clock)}
	c := liftCall{&Call{Do: CallUpdate, Update: data.StoreUpdate{Do: data.StoreImport, Import: lift}}}
	c.Pass = RootPass
	l.underWay = true
	g.admitWriter(now, c, loadOf(0, false), fx)
}

// liftCall is the writer that lifts the store. If it has had no effect, proposeLift makes another one.
type liftCall struct{ *Call }

func (liftCall) judge(g *Gateway, _ *Effects) verdict {
	if g.state.StoreObstacle() == "" {
		return accepted
	}
	g.lift.underWay = false
	return refused
}

func (liftCall) finish(g *Gateway, _ data.Answer, _ *data.Result, _ *Effects) {
	g.lift.underWay = false
}

func (liftCall) fail(g *Gateway, _ failure, _ *Effects) { g.lift.underWay = false }
