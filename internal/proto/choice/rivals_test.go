// SPDX-License-Identifier: Apache-2.0

package choice

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testmutant"
)

// TestRivalPairs describes what has happened to two data sets, and derives the reports from that. Its oracle reads only
// the description and the decision, and knows nothing of rivals.go.

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "TestRivalPairs") }

// These are times in microseconds. All clocks are right.
const (
	second      = 1_000_000
	olderBegins = 100 * second
	earlyUse    = 150 * second
	newerBegins = 200 * second
	meeting     = 300 * second
)

// A shape says which daemons bring a data set. Daemon 0 is its first voter.
type shape struct {
	voters    int
	connected []int // the last one has the second term
	lags      bool  // the others lack it

	isStray, isQuarantined bool
}

var shapes = []shape{
	{voters: 3, connected: []int{0}},
	{voters: 3, connected: []int{0, 1}},
	{voters: 3, connected: []int{0, 1}, lags: true},
	{voters: 5, connected: []int{0, 1}, lags: true},
	{voters: 1, connected: []int{0}},
	{voters: 1, connected: []int{1}},
	{voters: 1, connected: []int{0}, isQuarantined: true},
	{voters: 1, connected: []int{0}, isStray: true},
	{voters: 1, connected: []int{1}, isStray: true},
}

// A use says whether users have written in the second term, and when: before or after the newer data set began.
type use string

const (
	never      use = "never"
	before     use = "before"
	justAfter  use = "just after" // the daemon has noted a time just before, because the commit took 0.9 s
	undated    use = "after, without a time"
	unreadable use = "after, in a damaged log"
)

// A dataSet has two terms.
type dataSet struct {
	shape
	isChosen  bool // by an operator
	usedFirst bool // users have written in the first term
	usedLater use
}

func (s dataSet) isUsed() bool { return s.usedFirst || s.usedLater != never }

func (s dataSet) hasMajority() bool {
	votes := 0
	for i, daemon := range s.connected {
		isDamaged := s.usedLater == unreadable && i == len(s.connected)-1
		if daemon < s.voters && !isDamaged {
			votes++
		}
	}
	return 2*votes > s.voters
}

func dataSets(uses ...use) (sets []dataSet) {
	for _, shape := range shapes {
		for _, usedLater := range uses {
			for _, usedFirst := range []bool{false, true} {
				sets = append(sets, dataSet{shape, false, usedFirst, usedLater})
				if !shape.isStray && !shape.isQuarantined {
					sets = append(sets, dataSet{shape, true, usedFirst, usedLater})
				}
			}
		}
	}
	return sets
}

// Indices of a pair.
const (
	older = iota
	newer
)

var daemonsOf = [...]string{older: "a b c d e", newer: "v w x y z"}

// A pair is a meeting of two data sets.
type pair struct {
	sets        [2]dataSet
	isCopy      bool // the operator has chosen a log with the first term of the older data
	hasResisted bool // the older data has resisted that choice before
	haveFiles   bool
}

func (p pair) isPossible() bool {
	o, n := p.sets[older], p.sets[newer]
	switch {
	case p.isCopy && (!n.isChosen || o.usedFirst != n.usedFirst):
		return false
	case p.hasResisted && (!n.isChosen || !o.isUsed()):
		return false
	}
	return true
}

func pairs() iter.Seq[pair] {
	return func(yield func(pair) bool) {
		newerSets := dataSets(never, undated, unreadable)
		for _, o := range dataSets(never, before, justAfter, undated, unreadable) {
			for _, n := range newerSets {
				for bits := range 8 {
					p := pair{[2]dataSet{o, n}, bits&1 != 0, bits&2 != 0, bits&4 != 0}
					if p.isPossible() && !yield(p) {
						return
					}
				}
			}
		}
	}
}

func (p pair) epochOf(side int) update.Epoch {
	epoch := [...]update.Epoch{olderBegins, newerBegins}[side]
	if p.sets[side].isChosen {
		epoch++
	}
	return epoch
}

func (p pair) reportsOf(side int) (reports []Report) {
	s, names := p.sets[side], strings.Fields(daemonsOf[side])
	firstTerm := uint64(1 + side)
	if p.isCopy {
		firstTerm = 1
	}
	for i, daemon := range s.connected {
		r := empty(names[daemon], inCluster(p.epochOf(side)), firstVoters(strings.Join(names[:s.voters], " ")))
		r.Clock, r.HasFile = meeting, p.haveFiles
		r.Stray, r.Aside = s.isStray, s.isQuarantined
		term(firstTerm)(&r)
		r.UsedAt = earlyUse
		if !s.usedFirst {
			r.UsedThrough = 0
		}
		isLast := i == len(s.connected)-1
		switch {
		case isLast && s.usedLater == unreadable:
			r.Health, r.UsedAt = Damaged, meeting
		case isLast || !s.lags:
			addTerm(&r, uint64(3+side), s.usedLater)
		}
		if side == older && p.hasResisted {
			r.Resisted = p.epochOf(newer)
		}
		reports = append(reports, r)
	}
	return reports
}

func addTerm(r *Report, number uint64, u use) {
	usedThrough := r.UsedThrough
	term(number)(r)
	switch u {
	case never:
		r.UsedThrough = usedThrough
	case before:
	case justAfter:
		r.UsedAt = newerBegins - second/2
	case undated, unreadable:
		r.UsedAt = 0
	}
}

// judgeReplaced applies DATA-19 to a data set that the other one replaces. It returns the violation, if any.
// A data set does not count as given up if the other one has all updates of its users.
func (p pair) judgeReplaced(side int) string {
	s := p.sets[side]
	isForLaterChoice := side == older && p.sets[newer].isChosen
	losesUpdates := s.usedLater != never || (s.usedFirst && !p.isCopy)
	switch {
	case s.isStray:
		return ""
	case side == older && p.hasResisted:
		return "data that has resisted the choice is given up"
	case !losesUpdates:
		return ""
	case !isForLaterChoice:
		return "used data is given up without a later choice"
	case s.hasMajority():
		return "used data is given up against its majority"
	case s.usedLater != never && s.usedLater != before:
		return "an update after the choice is given up"
	}
	return ""
}

// judgeWait does the work of judge for a meeting after which no data continues.
func (p pair) judgeWait(d *Decision) (outcome, violation string) {
	for side, s := range p.sets {
		other := p.sets[1-side]
		hasFileVoters := p.haveFiles && s.hasMajority() && !s.isStray && !s.isQuarantined
		switch {
		case !hasFileVoters || (other.isUsed() && !other.isStray):
		case !s.isUsed() && other.isUsed() && !other.hasMajority():
			return "known gap", "" // see "When a cluster is replaceable" in docs/protocol/choice.md
		default:
			return "wait", "unused or stray data stops a majority"
		}
	}
	o, n := p.sets[older], p.sets[newer]
	resists := n.isChosen && n.hasMajority() && o.isUsed() && !o.isQuarantined
	if resists && o.usedLater != unreadable && d.Resisted != p.epochOf(newer) {
		return "wait", "the members forget that data has resisted the choice"
	}
	return "wait", ""
}

// judge returns what happens to the pair, and the violation of DATA-19, if there is one.
func (p pair) judge(d *Decision) (outcome, violation string) {
	if d.Reason != Continue && d.Reason != NewEpoch {
		return p.judgeWait(d)
	}
	loser := older
	if strings.Contains(daemonsOf[older], d.Source.Name) {
		loser = newer
	}
	isLoser := func(name string) bool { return strings.Contains(daemonsOf[loser], name) }
	if slices.ContainsFunc(d.Quarantined, isLoser) {
		return "quarantine", ""
	}
	return fmt.Sprintf("replace set %d, used: %v", loser, p.sets[loser].isUsed()), p.judgeReplaced(loser)
}

func TestRivalPairs(t *testing.T) {
	testlong.Test(t, "a long simulation")
	outcomes := map[string]int{}
	for p := range pairs() {
		d := Decide(append(p.reportsOf(older), p.reportsOf(newer)...))
		outcome, violation := p.judge(&d)
		outcomes[outcome]++
		if violation != "" {
			t.Fatalf("DATA-19: %s (%s): %+v", violation, outcome, p)
		}
	}
	t.Log(outcomes)
	const kinds = 7 // a wait, the gap, a quarantine, and the replacement of the older or newer data, used or not
	if len(outcomes) != kinds {
		t.Errorf("the pairs reach only these outcomes: %v", outcomes)
	}
}
