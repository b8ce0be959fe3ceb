// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// A sound majority can go on without some daemons: it has more than half of all daemons and voters, and none of its
// daemons is starved.

// isNeeded reports whether the others have no majority without this daemon, or need its vote to commit updates.
func (m *Machine) isNeeded() bool {
	others := m.others(func(r *row) bool { return r.condition&packet.StaysOut == 0 })
	lacking := m.others(func(r *row) bool { return r.condition&packet.LacksVoters != 0 })
	voteNeeded := !lacking.empty() && slices.Contains(m.dataVoters, m.cfg.Me.Name)
	return voteNeeded || !m.haveMajority(others)
}

// othersAreSound reports whether the others are a sound majority. Daemons that fail as this one does are not sound: all
// of them may have paused together.
func (m *Machine) othersAreSound() bool {
	return m.haveMajority(m.others(func(r *row) bool { return !m.isStarvedPeer(r) && r.condition&packet.Failing == 0 }))
}

// others returns the other daemons that take part and match. Their age counts from the newest row, because all rows
// seem old after a stall of this daemon.
func (m *Machine) others(match func(*row) bool) (found set) {
	newest := never
	for _, s := range m.order {
		if s != 0 {
			newest = max(newest, m.rows[s].rowAt)
		}
	}
	for _, s := range m.order {
		r := m.rows[s]
		takesPart := s != 0 && r.usable() && !r.refused && !r.kept && newest-r.rowAt <= m.windowOf(r)
		if takesPart && match(r) {
			found.add(s)
		}
	}
	return found
}

// isStarvedPeer reports whether r says that it is starved. Daemons of older releases say that only by their timers.
func (m *Machine) isStarvedPeer(r *row) bool {
	if r.features.Has(evs.FeatureRollCall) {
		return r.condition&packet.Starved != 0
	}
	return m.hasSlowedDown(r)
}

// haveMajority reports whether some daemons would form a ring with a majority.
func (m *Machine) haveMajority(cand set) bool {
	if m.isMinority(cand) {
		return false
	}
	for c := range m.cliques(cand) {
		if m.isMajority(c) {
			return true
		}
	}
	return false
}

// isMajority reports whether c has more than half of the listed daemons, and of each list of voters. Without a list of
// daemons, all known ones count. Its time must be linear: in an overloaded ring, most probes lead here.
func (m *Machine) isMajority(c set) bool {
	known := 0
	members := m.nameScratch
	clear(members)
	for _, s := range m.order {
		if m.rows[s].usable() {
			known++
		}
		if c.has(s) {
			members[m.rows[s].id.Name] = true
		}
	}
	if m.cfg.Listed == nil && 2*c.len() <= known {
		return false
	}
	for _, names := range append([][]string{m.cfg.Listed, m.cfg.Voters, m.dataVoters}, m.pastVoters...) {
		present := 0
		for _, name := range names {
			if members[name] {
				present++
			}
		}
		if len(names) > 0 && 2*present <= len(names) {
			return false
		}
	}
	return true
}

// SetDataVoters names the voters of the replicated data, of which a majority needs more than half. The machine keeps
// the slice.
func (m *Machine) SetDataVoters(names []string) { m.dataVoters = names }

// SetLacksVoters says whether updates of the replicated data wait while voters are absent.
func (m *Machine) SetLacksVoters(lacks bool) { m.lacksVoters = lacks }
