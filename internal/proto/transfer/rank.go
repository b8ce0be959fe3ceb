// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"cmp"
	"slices"
	"time"
)

// findCandidates groups the members by their states, in the order of the view. Initial states take part while no holder
// has had an update. Beside 0.6.0, they take part only in a view without holders.
func findCandidates(members []*peer, mixed bool) []Candidate {
	type identity struct {
		history history
		views   digest
	}
	established := hasUpdates
	if mixed {
		established = isHolder
	}
	bootstrap := !slices.ContainsFunc(members, established)
	viewsCount := !slices.ContainsFunc(members, ignoresViews)
	var sides [][]*peer
	places := map[identity]int{}
	for _, p := range members {
		if hasMissed(p) || (!isHolder(p) && !bootstrap) {
			continue
		}
		id := identity{history: p.status.history}
		if viewsCount {
			id.views = p.views
		}
		i, known := places[id]
		if !known {
			i = len(sides)
			places[id] = i
			sides = append(sides, nil)
		}
		sides[i] = append(sides[i], p)
	}
	all := make([]Candidate, len(sides))
	for i, side := range sides {
		all[i] = newCandidate(side, mixed)
	}
	return all
}

func newCandidate(side []*peer, mixed bool) Candidate {
	first := side[0]
	// Members can disagree on the origin if they have their state from 0.6.0, which knows none.
	oldest := slices.MaxFunc(side, func(a, b *peer) int { return cmp.Compare(a.age, b.age) })
	c := Candidate{
		Applied:  first.status.history.applied,
		Origin:   uint64(cmp.Or(oldest.origin, first.status.history.digest)),
		Age:      oldest.age,
		Initial:  !isHolder(first),
		delegate: first.name,
	}
	if !mixed {
		c.delegate = slices.MinFunc(side, quickerFirst).name
	}
	for _, p := range side {
		c.Members = append(c.Members, p.name)
		c.Primary = c.Primary || p.primary
		c.touched = c.touched || p.status.has(flagTouched)
		c.serving = c.serving || p.serving
	}
	return c
}

// quickerFirst orders members by how soon they will probably perform a new task.
func quickerFirst(a, b *peer) int {
	return cmp.Or(
		trueFirst(!a.report.unfit, !b.report.unfit),
		trueFirst(!a.report.stalled, !b.report.stalled),
		trueFirst(!a.report.loading, !b.report.loading),
		cmp.Compare(a.report.lag/time.Second, b.report.lag/time.Second),
	)
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// rank sets SinceSplit, and puts the default choice first.
func rank(all []Candidate) {
	ages, touched := map[uint64]time.Duration{}, map[uint64]bool{}
	for _, c := range all {
		ages[c.Origin] = max(ages[c.Origin], c.Age)
		touched[c.Origin] = touched[c.Origin] || c.touched
	}
	for i := range all {
		all[i].Age = ages[all[i].Origin]
		all[i].compareWithRivals(all)
	}
	slices.SortStableFunc(all, func(a, b Candidate) int {
		if a.Initial || b.Initial {
			return cmp.Or(trueFirst(!a.Initial, !b.Initial), cmp.Compare(b.Applied, a.Applied))
		}
		return cmp.Or(
			trueFirst(a.SinceSplit > 0, b.SinceSplit > 0),
			trueFirst(touched[a.Origin], touched[b.Origin]),
			cmp.Compare(b.Age, a.Age),
			cmp.Compare(a.Origin, b.Origin),
			trueFirst(a.Primary, b.Primary),
			// An isolated side keeps the mark until it notices the partition, but gets no view of its own with it.
			trueFirst(a.Primary && a.ownView, b.Primary && b.ownView),
			b.size-a.size,
			cmp.Compare(b.Applied, a.Applied),
			len(b.Members)-len(a.Members),
			trueFirst(a.serving, b.serving),
		)
	})
}

// compareWithRivals finds the updates that c has beyond its closest rival. A state with the same updates is no rival,
// but part of the same side. It differs only by its views, or because it comes from a disk.
func (c *Candidate) compareWithRivals(all []Candidate) {
	found := false
	for i := range all {
		other := &all[i]
		if c.Initial || other.Initial {
			continue
		}
		switch d := c.compare(other); {
		case d.ahead == 0 && other.Applied == c.Applied:
			c.size += len(other.Members)
		case !found || d.ahead < c.SinceSplit:
			found = true
			c.SinceSplit, c.ownView = d.ahead, d.own
		}
	}
}

// rankAsReleased is the frozen ranking of 0.6.0. A touched state comes before one that has only had updates without
// winning, and both come before one without updates.
func rankAsReleased(all []Candidate) {
	class := func(c Candidate) int {
		if c.touched {
			return 2
		}
		return int(min(c.Applied, 1))
	}
	slices.SortStableFunc(all, func(a, b Candidate) int {
		return cmp.Or(class(b)-class(a), len(b.Members)-len(a.Members), cmp.Compare(b.Applied, a.Applied))
	})
	for i := range all {
		all[i].SinceSplit = all[i].Applied // without lineages, any of the updates can be new
	}
}
