// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"cmp"
	"slices"
	"time"
)

// All members must agree on the one that chooses. So these frozen rankings name it, and only that member uses today's
// ranking.

// rankAs060 is the ranking of release 0.6.0. A touched state comes before one that has only had updates without
// winning, and both come before one without updates.
func rankAs060(all []Candidate) {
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

// rankAs070 is the ranking of release 0.7.0. It also sets Age, SinceSplit and size.
func rankAs070(all []Candidate) {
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
