// SPDX-License-Identifier: Apache-2.0

package spec

import (
	"regexp"
	"strings"
	"testing"
)

// docs/protocol/choice.md states these bounds.
var (
	smallBounds = []bounds{
		{updates: 2},
		{changes: 1, losses: 2},
		{outages: 1},
		{rings: 1, changes: 2, wipes: 1},
		{rings: 1, changes: 1, damages: 1},
		{voters: one, rings: 1, changes: 2, restores: 1},
		{restores: 1},
	}
	largeBounds = []bounds{
		{voters: one, changes: 2, losses: 1},
		{rings: 3, losses: 3},
		{changes: 2},
		{changes: 1, outages: 1},
		{changes: 1, wipes: 1},
		{updates: 1, damages: 1},
		{changes: 1, damages: 1},
		{changes: 1, restores: 1},
		{outages: 2, losses: 2},
	}
)

func TestProperties(t *testing.T) {
	t.Parallel()
	for _, b := range bySize(t, smallBounds, largeBounds) {
		t.Run(b.String(), func(t *testing.T) {
			t.Parallel()
			m := newModel(t, "", "")
			output := m.search("log.pml", b, "-O1")
			if !isProof(output) {
				t.Fatal(output, m.counterexample())
			}
			t.Log(regexp.MustCompile(`\S+ states, stored`).FindString(output))
		})
	}
}

const lost = "noCommitIsLost"

// The bounds of each bug lie within those of a run of TestProperties.
var bugs = []struct {
	name, property    string
	bounds            bounds
	text, replacement string
}{
	{"longest log wins", lost, bounds{updates: 2},
		"(isLater(a, b) || (!isLater(b, a) && isLonger(a, b)))", "isLonger(a, b)"},
	{"half is a quorum", lost, bounds{changes: 1}, "> size(voters))", ">= size(voters))"},
	{"acknowledgment before the sync", lost, bounds{outages: 1},
		"OUTAGES -> sync()\n\t:: else", "OUTAGES -> sync()\n\t:: else -> acknowledge()"},
	{"two changes at once", lost, bounds{rings: 1, changes: 2}, " && mine.committed >= since", ""},
	{"no jump and no doubt, as in 0.5.0", lost, bounds{losses: 1},
		"promise[me] = jump[me];", "promise[me] = numberOf(disk[me].term); jump[me] = 0;"},
	{"jump without a doubt, as in 0.6.0", lost, bounds{losses: 2},
		"promise[me] = jump[me];", "promise[me] = jump[me]; jump[me] = 0;"},
	{"restart ends the doubt", lost, bounds{outages: 2, losses: 2},
		"outages++; restart()", "outages++; jump[me] = 0; restart()"},
	{"doubt without a jump", lost, bounds{voters: one, losses: 1},
		"promise[me] = jump[me];", "promise[me] = numberOf(disk[me].term);"},
	{"doubt ignores a removed voter", lost, bounds{rings: 1, changes: 1, damages: 1}, "voters | previous", "voters"},
	{"one log proves a removal, as in 0.6.0", lost, bounds{changes: 1, damages: 1},
		"includes(informed, voters)", "has(informed, id[j])"},
	{"damaged voter counts", lost, bounds{rings: 1, damages: 1}, "revert(DAMAGED)", "revert(SOUND)"},
	{"wiped voter keeps its vote", lost, bounds{rings: 1, wipes: 1}, "id[me] = N;", "disk[me].health = SOUND;"},
	{"old directory wins", "votersStay", bounds{voters: one, rings: 1, changes: 2, restores: 1}, "!isOutdated && ", ""},
	{"only a shorter log conflicts", "lossIsReported", bounds{restores: 1},
		"(!agree(report[a].log, report[b].log, report[a].known))", "(length(report[b].log) < report[a].known)"},
}

func TestPlantedBugs(t *testing.T) {
	for _, bug := range bugs {
		t.Run(bug.name, func(t *testing.T) {
			t.Parallel()
			m := newModel(t, bug.text, bug.replacement)
			m.wantViolation(bug.bounds, bug.property)
		})
	}
}

// TestKnownGap shows an exception that docs/protocol/disks.md names.
func TestKnownGap(t *testing.T) {
	// A daemon without a vote jumps. Then the only voter loses its number, and must start despite its doubt.
	newModel(t, "", "").wantViolation(bounds{voters: one, losses: 2}, lost)
}

func (m model) wantViolation(b bounds, property string) {
	m.t.Helper()
	output := m.search("log.pml", b, "-O0")
	if isProof(output) || !strings.Contains(output, "assertion violated "+property) || m.counterexample() == "" {
		m.t.Errorf("the search finds no violation of %s:\n%s", property, output)
	}
}

func TestIncompleteSearchFails(t *testing.T) {
	m := newModel(t, "", "")
	lacksMemory := m.search("log.pml", bounds{updates: 2}, "-UMEMLIM -DMEMLIM=34")
	lacksDepth := m.run("./pan", "-n -b -w10 -m5")
	if isProof(lacksMemory) || isProof(lacksDepth) {
		t.Error(lacksMemory, lacksDepth)
	}
}
