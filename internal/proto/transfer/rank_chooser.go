// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"cmp"
	"slices"
	"time"
)

// rankForChooser puts first the candidate whose delegate chooses. All members must agree on that member, so this
// ranking is frozen, and only that member refines it by [rank]. It also sets Age, SinceSplit and size.
func rankForChooser(all []Candidate) {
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
