// SPDX-License-Identifier: Apache-2.0

package dataserver

import (
	"cmp"
	"maps"
	"slices"

	"evensong/internal/proto/data"
	"evensong/internal/proto/shares"
)

// Each audience gets its own frames. So a large update for thousands of audiences could fill the memory before the
// queue of any session counts it. The changes of one input therefore have a budget. Beyond it, the connections that
// cost most get no changes: their copies begin again at the end of the input, at the pace of their clients.

const (
	// targetCost is the memory of a target and its frame, without key and value. Each receiver adds connCost.
	targetCost = 192
	connCost   = 8
	// freeAudiences audiences can get each change, even if earlier updates of the input have spent the budget.
	freeAudiences = 8
)

func changeCost(c *data.Change) int { return targetCost + len(c.Key) + len(c.Value) + len(c.End) }

// findTargets sets m.targets for the changes of an update. It returns false as soon as they cost too much.
func (m *Machine) findTargets(list []data.Change) bool {
	cost := 0
	most := shares.Changes.Int(m.gateway.memory) - m.fanOut
	m.targets = m.targets[:0]
	for i := range list {
		c := &list[i]
		w := m.watchOf(c)
		if w == nil {
			continue
		}
		m.audiences = w.audiences.containing(m.audiences[:0], c.Key)
		for _, a := range m.audiences {
			t := target{change: c, audience: a, cost: changeCost(c) + connCost*len(a.conns.ids)}
			m.targets = append(m.targets, t)
			cost += t.cost
		}
		if cost > most {
			most = max(most, freeCost(list))
		}
		if cost > most {
			return false
		}
	}
	m.fanOut += cost
	return true
}

// freeCost returns the cost that any update may have.
func freeCost(list []data.Change) (cost int) {
	for i := range list {
		cost += freeAudiences * changeCost(&list[i])
	}
	return cost
}

// shedCopies suspends the copies of the connections that cause most of the cost of m.targets, until half of it is gone.
func (m *Machine) shedCopies() {
	audiences := map[*audience]int{}
	for i := range m.targets {
		audiences[m.targets[i].audience] += m.targets[i].cost
	}
	all := 0
	costs := map[ConnID]int{}
	for a, cost := range audiences { // in any order: only sums count
		for _, id := range a.conns.ids {
			costs[id] += cost / len(a.conns.ids)
			all += cost / len(a.conns.ids)
		}
	}
	// Among equal costs, connections with more suspensions come first, and then the newest connections.
	costliestFirst := func(x, y ConnID) int {
		again := cmp.Compare(m.conns[y].suspensions, m.conns[x].suspensions)
		return cmp.Or(cmp.Compare(costs[y], costs[x]), again, cmp.Compare(y, x))
	}
	shed := 0
	for _, id := range slices.SortedFunc(maps.Keys(costs), costliestFirst) {
		m.suspend(m.conns[id])
		shed += costs[id]
		if 2*shed >= all {
			break
		}
	}
	clear(m.targets)
}

// suspend lets all copies of a connection begin again at the end of the input. If one went on, its client could see a
// later update there before it learns that the others are out of date.
func (m *Machine) suspend(conn *connection) {
	conn.suspensions++
	for _, n := range slices.Sorted(maps.Keys(conn.copies)) {
		c := conn.copies[n]
		if !c.late {
			m.drop(c)
			m.keep(c)
			m.postpone(c)
		}
	}
}
