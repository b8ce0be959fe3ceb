// SPDX-License-Identifier: Apache-2.0

package spec

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"evensong/internal/testing/testtext"
)

const lost = "noCommitIsLost"

func TestProperties(t *testing.T) {
	t.Parallel()
	byShape := map[shape][]bounds{}
	for _, b := range withExcuses(bySize(t, smallBounds(), largeBounds())) {
		byShape[b.shape] = append(byShape[b.shape], b)
	}
	for s, all := range byShape {
		t.Run(fmt.Sprintf("N=%d,RINGS=%d", s.daemons, s.rings), func(t *testing.T) {
			t.Parallel()
			whole := newModel(t, "", "").build("log.pml", s, "-O2")
			partial := whole
			if slices.ContainsFunc(all, isTooLarge) {
				partial = newModel(t, "", "").build("log.pml", s, "-O2 -UMEMLIM -DMEMLIM=96")
			}
			for _, b := range all {
				t.Run(b.String(), func(t *testing.T) {
					t.Parallel()
					judge(t, whole, partial, b)
				})
			}
		})
	}
}

func judge(t *testing.T, whole, partial verifier, b bounds) {
	switch {
	case whyLost(b) != "":
		whole.search(t, b).wantViolation(lost)
		t.Log("a commit is lost:", whyLost(b))
	case isTooLarge(b):
		r := partial.search(t, b)
		if !strings.Contains(r.output, "errors: 0\n") || !strings.Contains(r.output, "reached -DMEMLIM bound") {
			t.Fatal("the search must reach its limit without an error:\n", r.output, r.counterexample())
		}
		t.Log("not exhausted:", r.states())
	default:
		r := whole.search(t, b)
		if !r.isProof() {
			t.Fatal(r.output, r.counterexample())
		}
		t.Log(r.states())
	}
}

// The bounds of each bug lie within those of a proof of TestProperties.
var bugs = []struct {
	name, property    string
	bounds            bounds
	text, replacement string
}{
	{"longest log wins", lost, bounds{shape: twoRings, voters: 3, updates: 2},
		"(isLater(a, b) || (!isLater(b, a) && isLonger(a, b)))", "isLonger(a, b)"},
	{"half is a quorum", lost, bounds{shape: twoRings, voters: 3, changes: 1}, "> size(voters))", ">= size(voters))"},
	{"acknowledgment before the sync", lost, bounds{shape: twoRings, voters: 3, outages: 1},
		"OUTAGES -> sync()\n\t:: else", "OUTAGES -> sync()\n\t:: else -> acknowledge()"},
	{"two changes at once", lost, bounds{shape: oneRing, voters: 3, changes: 2}, " && mine.committed >= since", ""},
	{"no jump and no doubt, as in 0.5.0", lost, bounds{shape: twoRings, voters: 3, losses: 1},
		"promise[me] = jump[me];", "promise[me] = numberOf(disk[me].term); jump[me] = 0;"},
	{"jump without a doubt, as in 0.6.0", lost, bounds{shape: twoRings, voters: 3, losses: 2},
		"promise[me] = jump[me];", "promise[me] = jump[me]; jump[me] = 0;"},
	{"restart ends the doubt", lost, bounds{shape: twoRings, voters: 3, outages: 2, losses: 2},
		"outages++; restart()", "outages++; jump[me] = 0; restart()"},
	{"doubt without a jump", lost, bounds{shape: twoRings, voters: 1, losses: 1},
		"promise[me] = jump[me];", "promise[me] = numberOf(disk[me].term);"},
	{"doubt ignores a removed voter", lost, bounds{shape: oneRing, voters: 3, changes: 1, damages: 1},
		"voters | previous", "voters"},
	{"one log proves a removal, as in 0.6.0", lost, bounds{shape: twoRings, voters: 3, changes: 1, damages: 1},
		"includes(informed, voters)", "has(informed, id[j])"},
	{"single voter ignores a removed one, as in 0.7.0", lost,
		bounds{shape: twoRings, voters: 2, excuses: 1, changes: 1, damages: 1}, "size(voters) > 2", "size(voters) != 2"},
	{"third voter counts at once, as in 0.7.0", lost,
		bounds{shape: oneRing, voters: 2, excuses: 1, changes: 1, damages: 1}, "size(previous) == 2", "false"},
	{"voter that returns counts at once, as in 0.7.0", lost,
		bounds{shape: oneRing, voters: 3, excuses: 1, changes: 2, damages: 1}, "size(previous) == 2", "false"},
	{"any log settles a third voter", lost, bounds{shape: twoRings, voters: 2, excuses: 1, changes: 1, damages: 1},
		"report[j].known >= since", "length(report[j].log) >= since"},
	{"damaged voter counts", lost, bounds{shape: oneRing, voters: 3, damages: 1}, "damage(DAMAGED)", "damage(SOUND)"},
	{"wiped voter keeps its vote", lost, bounds{shape: oneRing, voters: 3, wipes: 1},
		"id[me] = N + wipes;", "disk[me].health = SOUND;"},
	{"old directory wins", "votersStay", bounds{shape: oneRing, voters: 1, changes: 2, restores: 1},
		"!isOutdated && ", ""},
	{"only a shorter log conflicts", "lossIsReported", bounds{shape: twoRings, voters: 3, restores: 1},
		"(!agree(report[a].log, report[b].log, report[a].known))", "(length(report[b].log) < report[a].known)"},
	{"uncommitted entries diverge", "noFalseAlarm", bounds{shape: twoRings, voters: 3, updates: 1},
		"&& diverges(i, best))", "&& !agree(report[i].log, report[best].log, length(report[i].log)))"},
}

func TestPlantedBugs(t *testing.T) {
	for _, bug := range bugs {
		t.Run(bug.name, func(t *testing.T) {
			t.Parallel()
			if whyLost(bug.bounds) != "" {
				t.Fatal("these bounds lose a commit without the bug")
			}
			v := newModel(t, bug.text, bug.replacement).build("log.pml", bug.bounds.shape, "-O0")
			v.search(t, bug.bounds).wantViolation(bug.property)
		})
	}
}

func TestEachPropertyHasBug(t *testing.T) {
	source := testtext.ReadFile(t, "log.pml")
	unproven := map[string]bool{}
	for _, match := range regexp.MustCompile(`\tcheck\((\w+),`).FindAllSubmatch(source, -1) {
		unproven[string(match[1])] = true
	}
	if !unproven[lost] {
		t.Fatalf("log.pml lacks the property %s", lost)
	}
	for _, bug := range bugs {
		delete(unproven, bug.property)
	}
	for property := range unproven {
		t.Errorf("no planted bug violates %s", property)
	}
}

func TestIncompleteSearchFails(t *testing.T) {
	b := bounds{shape: twoRings, voters: 3, updates: 2}
	v := newModel(t, "", "").build("log.pml", b.shape, "-UMEMLIM -DMEMLIM=34")
	lacksMemory, lacksDepth := v.search(t, b), v.search(t, b, "-w10", "-m5")
	if lacksMemory.isProof() || lacksDepth.isProof() {
		t.Error(lacksMemory.output, lacksDepth.output)
	}
}
