// SPDX-License-Identifier: Apache-2.0

package spec

import (
	"strconv"
	"strings"
	"testing"

	"evensong/internal/proto/choice"
	"evensong/internal/proto/lineage"
	"evensong/internal/proto/quorum"
	"evensong/internal/proto/update"
)

// The constants of choice.pml.
const (
	daemons     = 3
	entryBits   = 4
	updateEntry = 8
	noLog       = 3
)

// bootstrapEntries precede the logs of the specification.
const bootstrapEntries = 3

// names ends with the name for NONE.
var names = [...]string{"a", "b", "c", ""}

// TestDecide compares choice.Decide with the specification, on each input that inputs.pml prints.
func TestDecide(t *testing.T) {
	t.Parallel()
	v := newModel(t, "", "").build("inputs.pml", shape{daemons: daemons}, "-O1 -DPRINTF")
	for _, voters := range bySize(t, []int{2}, []int{1, 3}) { // two voters can become one or three
		r := v.search(t, bounds{voters: voters})
		output, inputs := r.output, 0
		for line := range strings.Lines(output) {
			fields, isInput := strings.CutPrefix(line, "input ")
			if isInput {
				inputs++
				compare(t, voters, fields)
			}
		}
		// A daemon has 26 states if the terms fork, and otherwise 32.
		const forked, linear = 26 * 26 * 26, 32 * 32 * 32
		want := map[int]int{1: 9*forked + 11*linear, 2: 16*forked + 14*linear, 3: 16 * (forked + linear)}
		if !r.isProof() || inputs != want[voters] {
			t.Fatalf("%d of %d inputs:\n%s", inputs, want[voters], output[max(len(output)-2000, 0):])
		}
		t.Logf("%d inputs agree", inputs)
	}
}

// compare takes the members, four numbers for each daemon, the chosen daemon, and the diverged ones.
func compare(t *testing.T, voters int, line string) {
	next := func() int {
		end := strings.IndexAny(line, " \n")
		n, err := strconv.Atoi(line[:end])
		if err != nil {
			t.Fatal(err)
		}
		line = line[end+1:]
		return n
	}
	members := next()
	reports := make([]choice.Report, 0, daemons)
	for i := range daemons {
		r := replica{log: next(), term: next(), known: next(), health: next()}
		if members&(1<<i) != 0 {
			reports = append(reports, r.report(i, voters))
		}
	}
	wantSource, wantDiverged := names[next()], next()

	d := choice.Decide(reports)
	diverged := 0
	for _, name := range d.Diverged {
		diverged |= 1 << (name[0] - 'a')
	}
	waits := d.Reason > choice.Bootstrap
	hasRightReason := waits == (wantSource == "") && (d.Reason == choice.NewEpoch) == (diverged != 0)
	if d.Source.Name != wantSource || diverged != wantDiverged || !hasRightReason {
		t.Fatalf("Go chooses %q for reason %d, and %03b diverge; the specification has %q and %03b\n%+v",
			d.Source.Name, d.Reason, diverged, wantSource, wantDiverged, reports)
	}
}

// replica is the Replica of choice.pml.
type replica struct{ log, term, known, health int }

// report describes a log as package replica does.
func (s replica) report(daemon, firstVoters int) choice.Report {
	r := choice.Report{Name: names[daemon], ID: uint64(daemon + 1)}
	if s.health == noLog {
		r.Blank = true
		return r
	}
	r.HasLog, r.Epoch = true, 100
	r.Health = choice.Health(s.health)
	r.LastTerm.Seq = uint64(s.term + 1)
	r.Length, r.UsedThrough = bootstrapEntries, bootstrapEntries
	r.Committed = update.Position(bootstrapEntries + s.known)
	voters := 1<<firstVoters - 1
	r.List = listOf(1, voters)
	r.Lineage.Origins = []lineage.Origin{{Position: 1}}
	for rest := s.log; rest != 0; rest >>= entryBits {
		r.Length++
		switch entry := rest % (1 << entryBits); {
		case entry == updateEntry:
			r.UsedThrough = r.Length
		case entry > updateEntry:
			r.Lineage.Origins = append(r.Lineage.Origins, lineage.Origin{Position: r.Length - 1, Hash: uint32(entry)})
		default:
			voters ^= 1 << (entry - 1)
			r.Previous, r.List = r.List, listOf(r.Length, voters)
			if r.Length <= r.Committed {
				r.LastChange = r.Length
			}
		}
	}
	if r.List.Since <= r.Committed || (r.List.Count() != 2 && r.Previous.Count() != 2) {
		r.Previous = quorum.List{}
	}
	return r
}

func listOf(since update.Position, set int) quorum.List {
	list := quorum.List{Since: since, Voters: make([]quorum.Voter, 0, daemons)}
	for i := range daemons {
		if set&(1<<i) != 0 {
			list.Voters = append(list.Voters, quorum.Voter{Name: names[i], ID: uint64(i + 1)})
		}
	}
	return list
}
