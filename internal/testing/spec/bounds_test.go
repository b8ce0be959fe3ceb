// SPDX-License-Identifier: Apache-2.0

package spec

import (
	"fmt"
	"iter"
	"slices"
	"strings"
)

// A shape has the bounds that are compiled into a verifier.
type shape struct{ daemons, rings int }

var oneRing, twoRings = shape{3, 1}, shape{3, 2}

// bounds limit one search. log.pml describes them.
type bounds struct {
	shape
	voters, excuses                                             int
	updates, changes, outages, losses, damages, restores, wipes int
}

// environment returns the bounds that a verifier reads when it starts.
func (b bounds) environment() []string {
	return strings.Fields(fmt.Sprintf(
		"VOTERS=%d EXCUSES=%d UPDATES=%d CHANGES=%d OUTAGES=%d LOSSES=%d DAMAGES=%d RESTORES=%d WIPES=%d",
		b.voters, b.excuses, b.updates, b.changes, b.outages, b.losses, b.damages, b.restores, b.wipes))
}

func (b bounds) String() string {
	var names []string
	for _, bound := range b.environment() {
		if !strings.HasSuffix(bound, "=0") {
			names = append(names, bound)
		}
	}
	return strings.Join(names, ",")
}

// pairs yields b with each pair of faults, also two of one kind. Updates and changes of the voters count as faults.
func pairs(b bounds) iter.Seq[bounds] {
	faults := func(b *bounds) []*int {
		return []*int{&b.updates, &b.changes, &b.outages, &b.losses, &b.damages, &b.restores, &b.wipes}
	}
	return func(yield func(bounds) bool) {
		for first := range faults(&b) {
			for second := range first + 1 {
				pair := b
				*faults(&pair)[first]++
				*faults(&pair)[second]++
				if !yield(pair) {
					return
				}
			}
		}
	}
}

// smallBounds and largeBounds return the searches of the two lanes. docs/protocol/choice.md states them.
func smallBounds() (all []bounds) {
	for voters := 1; voters <= 3; voters++ {
		all = slices.AppendSeq(all, pairs(bounds{shape: twoRings, voters: voters}))
	}
	return append(append(all, manyDaemons(0)...),
		bounds{shape: oneRing, voters: 3, changes: 2, damages: 1},
		bounds{shape: oneRing, voters: 3, changes: 2, wipes: 1},
		bounds{shape: oneRing, voters: 1, changes: 2, restores: 1},
		bounds{shape: twoRings, voters: 3, changes: 1, losses: 2},
	)
}

func largeBounds() (all []bounds) {
	for voters := 1; voters <= 3; voters++ {
		all = slices.AppendSeq(all, pairs(bounds{shape: oneRing, voters: voters, changes: 1}))
	}
	return append(append(all, manyDaemons(1)...),
		bounds{shape: twoRings, voters: 1, changes: 2, losses: 1},
		bounds{shape: twoRings, voters: 3, changes: 2, damages: 1},
		bounds{shape: twoRings, voters: 3, outages: 2, losses: 2},
		bounds{shape: shape{3, 3}, voters: 3, losses: 3},
	)
}

// manyDaemons returns the pairs that need four or five daemons. If the voters change, one further daemon can be added.
func manyDaemons(rings int) (all []bounds) {
	for voters := 3; voters <= 5; voters++ {
		for b := range pairs(bounds{voters: voters}) {
			b.shape = shape{min(voters+min(b.changes, 1), 5), rings}
			if b.daemons > 3 {
				all = append(all, b)
			}
		}
	}
	return all
}

// withExcuses repeats each search that must lose a commit. The model then excuses only the faults that whyLost names,
// and must hold otherwise. Without that search, the expected loss would hide all others.
func withExcuses(all []bounds) []bounds {
	for _, b := range all {
		if whyLost(b) != "" {
			b.excuses = 1
			all = append(all, b)
		}
	}
	return all
}

// whyLost says why a search must find a lost commit within these bounds. It is empty if all properties must hold.
func whyLost(b bounds) string {
	mayHaveSingleVoter := b.voters-b.changes <= 1
	switch {
	case b.excuses > 0:
	case b.damages > 0 && mayHaveSingleVoter:
		return "the daemon loses writes from a time when it was the single voter"
	case b.damages > 1 && b.voters <= 3:
		return "a quorum of two voters has the only copies, and both lose them"
	case b.losses > 1 && b.rings > 1 && mayHaveSingleVoter:
		return "a daemon without a vote jumps; then the single voter loses its number, and starts despite its doubt"
	}
	return ""
}

// isTooLarge reports whether a search needs more time or memory than the lane has. It then stops at a limit.
func isTooLarge(b bounds) bool {
	return b.shape == shape{5, 1} && b.updates+b.changes > 0
}
