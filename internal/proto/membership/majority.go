// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// A sound majority can go on without some daemons: it has more than half of all daemons and voters, and none of its
// daemons is starved.

// isNeeded reports whether the others lack a sound majority, or need this daemon's vote to commit updates. Daemons that
// fail as this one does are not sound: all of them may have paused together.
func (m *Machine) isNeeded() bool {
	sound := m.soundOthers()
	votersLack := false
	for _, s := range m.order {
		c := m.rows[s].condition
		if c&packet.Failing != 0 {
			sound.del(s)
		}
		votersLack = votersLack || sound.has(s) && c&packet.LacksVoters != 0
	}
	voteNeeded := votersLack && slices.Contains(m.dataVoters, m.cfg.Me.Name)
	return voteNeeded || !m.haveMajority(sound)
}

// soundOthers returns the other daemons that take part and are not starved. Their age counts from the newest row,
// because all rows seem old after a stall of this daemon.
func (m *Machine) soundOthers() (sound set) {
	newest := never
	for _, s := range m.order {
		if s != 0 {
			newest = max(newest, m.rows[s].rowAt)
		}
	}
	for _, s := range m.order {
		r := m.rows[s]
		takesPart := s != 0 && r.usable() && !r.refused && !r.kept && newest-r.rowAt <= m.windowOf(r)
		if takesPart && !m.isStarvedPeer(r) {
			sound.add(s)
		}
	}
	return sound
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
	for c := range m.cliques(cand) {
		if m.isMajority(c) {
			return true
		}
	}
	return false
}

// isMajority reports whether c has more than half of the listed daemons, and of each list of voters. Without a list of
// daemons, all known ones count.
func (m *Machine) isMajority(c set) bool {
	known := 0
	for _, s := range m.order {
		if m.rows[s].usable() {
			known++
		}
	}
	if m.cfg.Listed == nil && 2*c.len() <= known {
		return false
	}
	for _, names := range append([][]string{m.cfg.Listed, m.cfg.Voters, m.dataVoters}, m.pastVoters...) {
		present := 0
		for _, s := range m.order {
			if c.has(s) && slices.Contains(names, m.rows[s].id.Name) {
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
