// SPDX-License-Identifier: Apache-2.0

package membership

import (
	"cmp"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// When links are cut, the daemons can form different rings. They prefer one with a majority (LIVE-15), in this order:
//
//  1. A ring with a quorum of both the data's voters and the listed daemons.
//  2. A ring with a quorum of the voters, if programs have used the data.
//  3. A ring with a quorum of the listed daemons.
//
// Among equals, a standing ring stays. Otherwise the order of the file decides. All daemons must choose alike, so each
// row carries a digest of its daemon's lists.
//
// If the digests differ, the daemons use only the voters in the rows (evs.Level1), which are the same everywhere. They
// prefer a ring that has a quorum of a list of used data, and a daemon with that list. Newer lists rank first. Each
// quorum of the present voters has a daemon with their list or a newer one, and its replicas follow that daemon's log.
// If the digests differ beside a daemon of an older release, no ring is preferred.

// searchSteps bounds how often a search backtracks over a daemon that is not a voter.
const searchSteps = 500

// describeLists puts the digest of this daemon's lists into its row.
func (m *Machine) describeLists(isUsed bool) {
	if !m.cfg.Features.Has(evs.FeatureRules4) {
		return
	}
	listed := strings.Join(slices.Sorted(slices.Values(m.listed())), " ")
	voters := strings.Join(slices.Sorted(slices.Values(m.dataVoters)), " ")
	m.rows[0].lists = packet.NewLists(crc32.ChecksumIEEE([]byte(listed+"\n"+voters)), isUsed)
}

// listed returns the daemons of the file. An embedded daemon has only its voters.
func (m *Machine) listed() []string {
	if m.cfg.Listed == nil {
		return m.cfg.Voters
	}
	return m.cfg.Listed
}

// A goal has the quorums that a ring needs for one rank.
type goal struct {
	voters, listed quorum
	holders        quorum // one of the daemons that have this list of voters
}

func (g *goal) isIn(c set) bool { return g.voters.isIn(c) && g.listed.isIn(c) && g.holders.isIn(c) }

// goals returns the goals for a ring of some candidates, the best one first.
func (m *Machine) goals(cand set) []goal {
	mine := m.rows[0].lists
	isUsed := false
	for _, s := range m.order {
		theirs := m.rows[s].lists
		if cand.has(s) && (theirs == 0 || theirs.Digest() != mine.Digest()) {
			return m.goalsOfRows(cand)
		}
		isUsed = isUsed || (cand.has(s) && theirs.IsUsed())
	}
	voters, listed := m.quorumOf(m.dataVoters), m.quorumOf(m.listed())
	goals := []goal{{voters: voters, listed: listed}}
	if isUsed {
		goals = append(goals, goal{voters: voters})
	}
	goals = append(goals, goal{listed: listed})
	return slices.DeleteFunc(goals, func(g goal) bool { return g.isIn(set{}) })
}

// goalsOfRows returns a goal for each list of voters that the candidates with used data have, the best one first.
func (m *Machine) goalsOfRows(cand set) []goal {
	type list struct {
		version packet.ListVersion
		goal    goal
	}
	var lists []list
	for _, s := range m.order {
		if !cand.has(s) {
			continue
		}
		r, q := m.rows[s], m.quorumViewOf(s)
		hearsOthers := r.heard.len() > 1 // otherwise it is in no clique, and does not know that others offer the level
		if !q.isKnown && hearsOthers {
			return nil
		}
		if q.count == 0 || !r.lists.IsUsed() {
			continue
		}
		i := slices.IndexFunc(lists, func(l list) bool { return l.version == q.version })
		if i < 0 {
			i = len(lists)
			lists = append(lists, list{version: q.version})
		}
		g := &lists[i].goal
		g.voters = quorum{g.voters.of.union(q.voters), moreThanHalf(int(q.count))}
		g.holders.of.add(s)
		g.holders.need = 1
	}
	// A single voter works in any ring. So its list comes last, and takes no daemon from a quorum of several.
	several := func(l list) int { return min(l.goal.voters.need, 2) }
	slices.SortFunc(lists, func(a, b list) int {
		return cmp.Or(cmp.Compare(several(b), several(a)), b.version.Compare(a.version))
	})
	goals := make([]goal, len(lists))
	for i := range lists {
		goals[i] = lists[i].goal
	}
	return goals
}

// rank returns the index of the first goal that c meets, or the number of goals.
func rank(goals []goal, c set) int {
	for i := range goals {
		if goals[i].isIn(c) {
			return i
		}
	}
	return len(goals)
}

// preferred returns the clique of cand that meets the best goal; empty: no clique meets a goal. The clique takes each
// further candidate that reaches all its members.
func (m *Machine) preferred(goals []goal, cand set) set {
	for i := range goals {
		g := &goals[i]
		if !g.isIn(cand) {
			continue
		}
		c := m.standingRing(g, cand)
		if c.empty() {
			c = m.search(g, cand)
		}
		if !c.empty() {
			return m.extend(c, cand)
		}
	}
	return set{}
}

// standingRing returns the candidates of one ring, if they meet a goal and still reach each other; empty: none do.
func (m *Machine) standingRing(g *goal, cand set) set {
	for g.isIn(cand) {
		ring := m.rows[m.lowest(cand)].ring
		var members set
		for _, s := range m.order {
			if cand.has(s) && m.rows[s].ring == ring {
				members.add(s)
			}
		}
		if g.isIn(members) && m.isClique(members) {
			return members
		}
		cand = cand.minus(members)
	}
	return set{}
}

// search returns the first clique of cand that meets a goal; empty: it has found none. If the order of the file takes
// too many steps, the voters come first, so that the search tries each set of them.
func (m *Machine) search(g *goal, cand set) set {
	s := cliqueSearch{goal: g, mutual: m.mutual(cand), steps: searchSteps}
	found := s.grow(set{}, cand, m.order)
	if !found.empty() || s.steps > 0 {
		return found
	}
	isOther := func(slot int) bool { return !g.voters.of.has(slot) }
	voters := slices.DeleteFunc(slices.Clone(m.order), isOther)
	others := slices.DeleteFunc(slices.Clone(m.order), g.voters.of.has)
	s.steps = searchSteps
	return s.grow(set{}, cand, append(voters, others...))
}

// cliqueSearch is a depth-first search for a clique.
type cliqueSearch struct {
	goal   *goal
	mutual *[maxRows]set
	steps  int // backtracking steps that are left
}

// grow adds candidates to the clique c until it meets the goal. It returns the empty set if they are too few.
func (s *cliqueSearch) grow(c, cand set, order []int) set {
	if s.goal.isIn(c) {
		return c
	}
	for i, slot := range order {
		if !cand.has(slot) {
			continue
		}
		if !s.goal.isIn(c.union(cand)) {
			break
		}
		cand.del(slot)
		with := c
		with.add(slot)
		found := s.grow(with, cand.and(s.mutual[slot]), order[i+1:])
		if !found.empty() {
			return found
		}
		if s.goal.voters.of.has(slot) {
			continue
		}
		if s.steps == 0 {
			break
		}
		s.steps--
	}
	return set{}
}

// maybeRegroup leaves the ring for one of a better rank, which would not have all its members. trigger is the daemon
// whose packet led here, or nil.
func (m *Machine) maybeRegroup(now time.Duration, trigger *row, fx *Effects) bool {
	if m.rows[0].heard.subsetOf(m.confSet) || !m.membersSpoke() {
		return false
	}
	living := m.living(now) // a daemon that this one does not hear can be a member of the better ring
	goals := m.goals(living)
	present := rank(goals, m.confSet.and(living))
	if present == 0 {
		return false
	}
	next := m.clique(living)
	newcomers := next.minus(m.confSet)
	if rank(goals, next) >= present || newcomers.empty() {
		return false
	}
	isInvited := trigger != nil && next.has(trigger.slot) && !m.invited(trigger).empty()
	wouldStay := func(r *row) bool { // it leaves members of its ring behind only for a better one
		ring := m.configurationOf(now, r)
		return r.state == packet.StateOperational && !ring.subsetOf(next) && rank(goals, ring) <= rank(goals, next)
	}
	mustWait := func(s int) bool {
		r := m.rows[s]
		isHeldBack := !isInvited && now < r.backoffUntil
		isBusy := !m.foreign(now, r) || r.state == packet.StateForming
		return newcomers.has(s) && (isBusy || isHeldBack || wouldStay(r))
	}
	if slices.ContainsFunc(m.order, mustWait) {
		return false
	}
	if !isInvited {
		trigger = nil
	}
	m.leaveRing(now, ReasonMerge, m.rows[m.lowest(newcomers)].id, trigger, fx)
	m.beginGather(now, next, trigger, fx)
	return true
}
