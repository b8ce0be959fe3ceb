// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/health"
	"evensong/internal/proto/packet"
)

// The rows tell operators why daemons are missing. No decision of the protocol depends on this file.

// maxCuts bounds the result of Cuts. Further links are omitted.
const maxCuts = 256

// runningOutside returns the daemons that run outside the ring, by their own packets or those of others.
func (m *Machine) runningOutside(now time.Duration) (found set) {
	for _, s := range m.order {
		r := m.rows[s]
		isFresh := r.usable() && now-r.rowAt <= m.windowOf(r)
		if s == 0 || m.confSet.has(s) || r.kept || !isFresh {
			continue
		}
		// The row of a crashed daemon stays fresh for a while.
		hasVanished := func(c Cause) bool { return c.Reason == ReasonVanished && slices.Contains(c.Daemons, r.id) }
		seemsEnded := r.refused || slices.ContainsFunc(m.lastCauses, hasVanished)
		if r.rowAt > m.since || !seemsEnded {
			found.add(s)
		}
	}
	return found
}

// namesOf lists c in ring order.
func (m *Machine) namesOf(c set) (names []string) {
	for _, id := range m.ids(c) {
		names = append(names, id.Name)
	}
	return names
}

// Running returns the names of the daemons that run outside the ring, as far as this daemon hears of them.
func (m *Machine) Running(now time.Duration) []string { return m.namesOf(m.runningOutside(now)) }

// OtherRings returns the members of each other ring that this daemon hears of.
func (m *Machine) OtherRings(now time.Duration) (rings [][]string) {
	for rest := m.runningOutside(now); !rest.empty(); {
		r := m.rows[m.lowest(rest)]
		members := m.configurationOf(now, r).and(rest)
		if r.state == packet.StateOperational && r.ring.Seq != 0 && r.ring != m.prevRing {
			rings = append(rings, m.namesOf(members))
		}
		rest = rest.minus(members)
		rest.del(r.slot)
	}
	return rings
}

// Cuts returns the links between running daemons whose receivers do not hear their senders. Each daemon forgets the
// foreign daemons when it installs a ring, so a link is cut only if it stays in the result for CutTime.
func (m *Machine) Cuts(now time.Duration) (cuts []evs.Link) {
	outside := m.runningOutside(now)
	if outside.empty() {
		return nil
	}
	running := outside.union(m.confSet)
	for _, s := range m.order {
		if m.conditionOf(now, s)&packet.StaysOut != 0 { // its row says that it hears no daemon
			running.del(s)
		}
		if m.isKeptOutLate(now, m.rows[s]) {
			running.del(s)
		}
	}
	for _, from := range m.order {
		for _, to := range m.order {
			isCut := from != to && running.has(from) && running.has(to) && !m.rows[to].heard.has(from)
			isLate := m.rows[to].delay.report.late.has(from)
			if isCut && !isLate && len(cuts) < maxCuts {
				cuts = append(cuts, evs.Link{From: m.rows[from].id.Name, To: m.rows[to].id.Name})
			}
		}
	}
	return cuts
}

// CutTime is how long a link must seem cut before it counts. By then, the row of a crashed sender is old.
func (m *Machine) CutTime() time.Duration { return m.timers.window * 5 / 4 }

// conditionOf returns the last condition of a daemon; none if its row is old.
func (m *Machine) conditionOf(now time.Duration, slot int) packet.Condition {
	r := m.rows[slot]
	switch {
	case slot == 0:
		return m.Condition(now)
	case !r.usable() || now-r.rowAt > m.windowOf(r):
		return 0
	}
	return r.condition
}

// Lossy returns the names of the daemons that stay out because most of their links lose packets, this one included.
func (m *Machine) Lossy(now time.Duration) (names []string) {
	const both = packet.StaysOut | packet.Lossy
	for _, s := range m.order {
		if m.conditionOf(now, s)&both == both {
			names = append(names, m.rows[s].id.Name)
		}
	}
	return names
}

// Flapping returns the names of the daemons that stay out because they stall again and again, this one included.
func (m *Machine) Flapping(now time.Duration) (names []string) {
	for _, s := range m.order {
		r := m.rows[s]
		c := r.condition
		memory := max(m.windowOf(r), health.Memory*m.cfg.TokenTimeout) // it may be in a long stall
		isAlive := r.usable() && !r.refused && now-r.spokeAt <= memory
		if s == 0 {
			c = m.Condition(now)
			isAlive = true
		}
		if isAlive && c&packet.StaysOut != 0 && m.whyOut(now, r) == ReasonFlapping {
			names = append(names, r.id.Name)
		}
	}
	return names
}
