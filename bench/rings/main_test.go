// SPDX-License-Identifier: Apache-2.0

package main

import (
	"io"
	"reflect"
	"strings"
	"testing"

	"evensong/bench/run"
	"evensong/client"
)

func TestFlags(t *testing.T) {
	for args, want := range map[string]string{ // want: part of the error
		"":                      "",
		"-daemons 4,64 -busy 2": "",
		"-daemons 129":          "want numbers from 3 to 128",
		"-runs 0":               "-runs must be positive",
		"-part hang -busy 2":    "add kill to -part",
	} {
		err := new(run.Bench).Parse(&options{}, strings.Fields(args), io.Discard)
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: error %v, want %q", args, err, want)
		}
	}
}

// A ratio compares figures of the same round, and the table shows that runs have failed.
func TestTable(t *testing.T) {
	kill := func(v float64) map[string]float64 { return map[string]float64{"kill": v} }
	r := result{
		o:    &options{daemons: []int{4, 8}, parts: []string{"kill"}, runs: 2, against: "old"},
		Runs: []sample{{4, 0, false, kill(1)}, {4, 0, true, nil}, {4, 1, true, kill(6)}, {4, 1, false, kill(3)}},
	}
	want := run.Table{
		{"kill -9 to one view, ms", "2.00 (1.00 to 3.00)", "NO FIGURE"},
		{"the same with -against", "6.00, ONLY 1 of 2 runs", "NO FIGURE"},
		{"ratio", "0.50, ONLY 1 of 2 runs", "NO FIGURE"},
	}
	if got := r.table()[1:]; !reflect.DeepEqual(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSplit(t *testing.T) {
	both := []string{"a", "b"}
	for _, c := range []struct {
		name, daemon string
		view         client.View
		want         bool
	}{
		{"whole", "a", client.View{Members: both, VSSets: [][]string{both}}, false},
		{"left out", "a", client.View{Members: both[:1], VSSets: [][]string{both[:1]}}, true},
		{"returned", "a", client.View{Members: both, VSSets: [][]string{both[:1], both[1:]}}, true},
		{"at the victim", "c", client.View{Members: []string{"c"}}, false},
	} {
		g := group{members: map[string]*member{"a": {}, "b": {}}}
		g.noteView(c.daemon, &c.view)
		if split := g.takeSplit(); (split != "") != c.want {
			t.Errorf("%s: split %q, want %v", c.name, split, c.want)
		}
	}
}
