// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"bytes"
	"testing"
	"time"

	"evensong/internal/testing/scenario"
	"evensong/internal/testing/testlong"
	"evensong/vsync"
)

var near = scenario.Config{Delay: time.Millisecond}

// An answering group has members that send from Apply. The first byte of an update is its generation.
type answering struct {
	members, loaders int
	rows, rowBytes   int // of each loader
	answers, bytes   int // of each member for each update
	generations      byte
	slow             time.Duration // of a row at the first member
	backlog          int           // of the first member; zero means the budget of the others
	joinBytes        int           // if set, the state has this size, and the last member joins during the load

	applied       map[*member]int
	sent, refused int
	queued        int           // the longest queue
	longest       time.Duration // of a Send in a callback
	refusal       error
}

func (g *answering) join(w *world) {
	m := w.add(hosts[len(w.members)%len(hosts)])
	isFirst := len(w.members) == 1
	w.run(m, smallBudget, beforeSave(w.pause(100*g.slow)), func(r *vsync.Replica) {
		if isFirst && g.backlog > 0 {
			r.MaxBacklog = g.backlog
		}
		r.Apply = func(u *vsync.Message) {
			if isFirst && u.Data[0] == 0 {
				w.pause(g.slow)()
			}
			queued := m.Buffered()
			w.locked(func() {
				g.applied[m]++
				g.queued = max(g.queued, queued)
				for i := 0; i < g.answers && u.Data[0] < g.generations; i++ {
					g.answer(w, m, bytes.Repeat([]byte{u.Data[0] + 1}, g.bytes))
				}
			})
		}
	})
}

func (g *answering) answer(w *world, m *member, data []byte) {
	var err error
	begin := time.Now()
	w.wait(func() { err = m.Send(w.t.Context(), "g", data) })
	g.longest = max(g.longest, time.Since(begin))
	if err == nil {
		g.sent++
	} else {
		g.refused, g.refusal = g.refused+1, err
	}
}

// load returns when the group has applied all rows and all accepted answers.
func (g *answering) load(w *world) {
	g.applied, w.paddingBytes = map[*member]int{}, g.joinBytes
	for range g.members - min(g.joinBytes, 1) {
		g.join(w)
		w.until("the state", func() bool { return w.members[len(w.members)-1].ready })
	}
	loading := g.loaders
	for _, m := range w.members[len(w.members)-g.loaders:] {
		go w.locked(func() {
			for range g.rows {
				w.wait(func() { noError(w.t, m.Send(w.t.Context(), "g", make([]byte, g.rowBytes))) })
				g.sent++
			}
			loading--
		})
	}
	if g.joinBytes > 0 {
		w.sleep(100 * time.Millisecond)
		g.join(w)
	}
	for begin := time.Now(); loading > 0 || g.applied[w.members[0]] < g.sent; w.sleep(time.Second) {
		if time.Since(begin) > time.Minute {
			w.t.Fatalf("ANSWERS: %d of %d updates are applied: %v", g.applied[w.members[0]], g.sent, g.refusal)
		}
	}
	w.settle()
	for _, m := range w.members {
		if m.ended || m.replaced > 0 {
			w.t.Errorf("SURVIVES: %d replacements, error %v", m.replaced, m.err)
		}
	}
	if g.longest > time.Second {
		w.t.Errorf("ANSWERS: a callback waits for %v", g.longest)
	}
}

func TestAnswersWithinTheBound(t *testing.T) {
	const slow = 10 * time.Millisecond
	for name, g := range map[string]*answering{
		"short":         {members: 3, loaders: 1, rows: 2000, rowBytes: 100, answers: 1, bytes: 6},
		"many answers":  {members: 2, loaders: 1, rows: 600, rowBytes: 100, answers: 8, bytes: 100},
		"many members":  {members: 20, loaders: 1, rows: 250, rowBytes: 2, answers: 1, bytes: 1},
		"many loaders":  {members: 4, loaders: 4, rows: 100, rowBytes: 1000, answers: 1, bytes: 4000},
		"one member":    {members: 1, loaders: 1, rows: 200, rowBytes: 2000, answers: 1, bytes: 32000},
		"large updates": {members: 2, loaders: 1, rows: 10, rowBytes: 50000, answers: 8, bytes: 50000},
		"two budgets":   {members: 2, loaders: 1, rows: 300, rowBytes: 1000, answers: 1, bytes: 8000, backlog: 64 << 20},
		"joiner":        {members: 2, loaders: 1, rows: 300, rowBytes: 1000, answers: 1, bytes: 8000, joinBytes: 2e6},
		"two rounds":    {members: 3, loaders: 1, rows: 300, rowBytes: 500, answers: 1, bytes: 500, generations: 2},
	} {
		t.Run(name, func(t *testing.T) {
			testlong.Case(t, name != "two rounds", "large data")
			g.slow, g.generations = slow, max(g.generations, 1)
			inWorld(t, near, g.load)
			if g.refused > 0 {
				t.Errorf("ANSWERS: %d are refused: %v", g.refused, g.refusal)
			}
		})
	}
}

func TestAnswersBeyondTheBound(t *testing.T) {
	inWorld(t, near, func(w *world) {
		g := answering{members: 3, loaders: 1, rows: 20, rowBytes: 1, answers: 2, bytes: 4000, generations: 5}
		g.load(w)
		w.wantError(g.refusal, vsync.ErrStalled, "a callback cannot wait")
		if int64(g.queued)*int64(g.bytes+256) >= 2*budgetBytes-bulkBytes {
			t.Errorf("BOUNDED: %d updates wait", g.queued)
		}
	})
}

func TestBurstOfOneCallback(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		w.holder("b", beforeApply(w.pause(time.Second)))
		a := w.add("a")
		w.setBandwidth(narrowBits / 2) // the callback counts as stalled before its end
		w.run(a, beforeApply(func() {}), func(r *vsync.Replica) {
			r.Ready = func() { w.locked(func() { w.mustLoad(a, perBudget*3/4); a.ready = true }) }
		})
		w.sleep(time.Minute)
		w.settle()
		w.checkComplete(a)
	})
}

// A callback that forwards updates to another group does not drain the queues of that group, so it can wait for them.
func TestCallbackWaitsForAnotherReplica(t *testing.T) {
	inWorld(t, near, func(w *world) {
		target, source := w.holder("a", beforeApply(w.pause(20*time.Millisecond))), w.add("b")
		w.members = w.members[:1]
		r := w.replica(source)
		r.Ready = func() { w.locked(func() { w.mustLoad(target, 3*perBudget) }) }
		go func() { _ = r.Run(w.t.Context(), source.Conn, "source") }()
		w.settle()
		if len(target.state.Entries) < 3*perBudget {
			t.Errorf("PACED: %d updates have arrived", len(target.state.Entries))
		}
	})
}

// A bulk load has filled the backlog of a joiner, whose transfer takes long.
func TestLightSenderPassesWaitingLoader(t *testing.T) {
	inWorld(t, distant, func(w *world) {
		slowSave := beforeSave(w.pause(15 * time.Second))
		a := w.holder("a", stateless, slowSave)
		b := w.join("b", stateless, slowSave)
		w.until("the state", func() bool { return b.ready })
		w.flood(a, "g", bulkBytes)
		w.join("c", stateless)
		w.sleep(5 * time.Second)
		begin := time.Now()
		for range 100 {
			w.send(b)
		}
		if time.Since(begin) > time.Second {
			t.Errorf("PACED: the light sender waits for %v", time.Since(begin))
		}
	})
}
