// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"slices"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// A quorum is more than half of one list of names. These are all majorities that the membership knows:
//
//   - A configuration is primary with a quorum of each list in primary.go.
//   - A majority can go on without the other daemons: see isMajority.
//   - Rings are ranked by their quorums of the listed daemons and of the data's voters (prefer.go).
//
// Package replica counts the votes for updates itself, because these belong to copies of the data, and not to names.

// quorum says how many of some slots are needed. The zero quorum needs none.
type quorum struct {
	of   set
	need int
}

func (q quorum) isIn(c set) bool { return c.and(q.of).len() >= q.need }

// moreThanHalf returns the size of a quorum among a number of names. An empty list needs none.
func moreThanHalf(names int) int { return min(names/2+1, names) }

// present counts the voters among members.
func present(voters []string, members []evs.ProcID) int {
	n := 0
	for _, v := range voters {
		if slices.ContainsFunc(members, func(p evs.ProcID) bool { return p.Name == v }) {
			n++
		}
	}
	return n
}

// majority reports whether more than half of voters are among members.
func majority(voters []string, members []evs.ProcID) bool {
	return present(voters, members) >= moreThanHalf(len(voters))
}

// MajoritiesMeet reports whether each majority of the names a has a name in common with each majority of b.
func MajoritiesMeet(a, b []string) bool {
	union := len(a)
	for _, n := range b {
		if !slices.Contains(a, n) {
			union++
		}
	}
	return moreThanHalf(len(a))+moreThanHalf(len(b)) > union
}

// quorumOf returns the quorum of a list. Its time must be linear: in an overloaded ring, most probes lead here.
func (m *Machine) quorumOf(names []string) quorum {
	q := quorum{need: moreThanHalf(len(names))}
	if len(names) == 0 {
		return q
	}
	clear(m.nameScratch)
	for _, name := range names {
		m.nameScratch[name] = true
	}
	for _, s := range m.order {
		if m.nameScratch[m.rows[s].id.Name] {
			q.of.add(s)
		}
	}
	return q
}

// quorumView is a packet.Quorum whose voters are slots.
type quorumView struct {
	isKnown  bool // false: no packet has reported it, or the daemon is below evs.Level1
	standing packet.Standing
	version  packet.ListVersion
	count    uint8
	voters   set
}

// quorumViewOf returns what a daemon says about the quorum of the replicated data.
func (m *Machine) quorumViewOf(slot int) quorumView {
	q := m.rows[slot].quorum
	if slot == 0 {
		q.isKnown = m.cfg.Features.Has(evs.Level1)
		q.count = uint8(len(m.dataVoters))
		q.voters = m.quorumOf(m.dataVoters).of
	}
	return q
}

// isMajority reports whether c can go on without the other daemons. It needs a quorum of each list of voters, and of
// the daemons that count. Safety does not depend on the answer.
func (m *Machine) isMajority(c set) bool {
	if !m.hasMostDaemons(c) && !m.hasMostUsers(c) {
		return false
	}
	lists := append([][]string{m.cfg.Voters, m.dataVoters}, m.pastVoters...)
	return !slices.ContainsFunc(lists, func(names []string) bool { return !m.quorumOf(names).isIn(c) })
}

// hasMostDaemons reports whether c has a quorum of the listed daemons. Without a list, all known ones count until they
// have departed.
func (m *Machine) hasMostDaemons(c set) bool {
	if m.cfg.Listed != nil {
		return c.len() >= moreThanHalf(len(m.cfg.Listed)) && m.quorumOf(m.cfg.Listed).isIn(c)
	}
	known := 0
	for _, s := range m.order {
		if m.rows[s].usable() && !m.rows[s].hasDeparted {
			known++
		}
	}
	return c.len() >= moreThanHalf(known)
}

// hasMostUsers is the test for used data with several voters. Beside the voters, only living daemons with clients of
// groups count, because all other daemons catch up after an exclusion.
func (m *Machine) hasMostUsers(c set) bool {
	me := m.rows[0]
	if !me.lists.IsUsed() || len(m.dataVoters) < 2 {
		return false
	}
	voters := m.quorumOf(m.dataVoters).of
	users := m.others(func(r *row) bool { return !r.delay.report.noGroups })
	if m.usesGroups(me.rowAt) {
		users.add(0)
	}
	return quorum{voters.union(users), moreThanHalf(len(m.dataVoters) + users.minus(voters).len())}.isIn(c)
}

// areSoundMajority is haveMajority for the daemons that have enough CPU time. They must also be most of the living
// ones, so that two voters do not isolate many starved daemons (LIVE-12).
func (m *Machine) areSoundMajority(sound set) bool {
	living := 1 + m.others(func(*row) bool { return true }).len()
	return 2*sound.len() > living && m.haveMajority(sound)
}

// IsMajority reports whether some members of the ring are a majority. members has a bit for each, in ring order.
func (m *Machine) IsMajority(members uint16) bool {
	var c set
	for _, s := range m.order {
		if !m.confSet.has(s) {
			continue
		}
		if members&1 != 0 {
			c.add(s)
		}
		members >>= 1
	}
	return m.isMajority(c)
}

// haveMajority reports whether some daemons would form a ring with a majority.
func (m *Machine) haveMajority(cand set) bool {
	if !m.isMajority(cand) {
		return false
	}
	for c := range m.cliques(cand) {
		if m.isMajority(c) {
			return true
		}
	}
	return false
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
		takesPart := s != 0 && r.usable() && !r.refused && !r.kept
		if takesPart && newest-r.rowAt <= m.windowOf(r) && match(r) {
			found.add(s)
		}
	}
	return found
}

// SetDataVoters names the voters of the replicated data, and says whether programs have used the data. The machine
// keeps the slice.
func (m *Machine) SetDataVoters(names []string, isUsed bool) {
	m.dataVoters = names
	m.describeLists(isUsed)
}

// SetListVersion says how recent the voters of SetDataVoters are.
func (m *Machine) SetListVersion(v packet.ListVersion) { m.rows[0].quorum.version = v }

// SetLacksVoters says whether updates of the replicated data wait while voters are absent. That counts only in a
// ring with a majority.
func (m *Machine) SetLacksVoters(lacks bool) {
	lacks = lacks && m.isMajority(m.confSet)
	if lacks && !m.lacksVoters {
		m.forgetLoss()
	}
	m.lacksVoters = lacks
}
