// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"reflect"
	"strings"
	"testing"
)

func TestParse(t *testing.T) {
	for _, row := range []struct {
		line string
		want step
		err  string
	}{
		{"kill c", step{verb: "kill", daemon: 2}, ""},
		{" k  b ", step{verb: "kill", daemon: 1}, ""},
		{"heal", step{verb: "heal"}, ""},
		{"?", step{verb: "help"}, ""},
		{"cut c", step{verb: "cut", daemon: 2}, ""},
		{"", step{}, "empty"},
		{"kill", step{}, "needs a daemon, such as: kill c"},
		{"kill d", step{}, `unknown daemon "d"; use a, b, c`},
		{"heal c", step{}, "stands alone"},
		{"dance", step{}, "unknown step"},
	} {
		got, err := parse(row.line)
		switch {
		case row.err != "":
			if err == nil || !strings.Contains(err.Error(), row.err) {
				t.Errorf("%q: %v, want %q", row.line, err, row.err)
			}
		case err != nil || !reflect.DeepEqual(got, row.want):
			t.Errorf("%q: %+v, %v; want %+v", row.line, got, err, row.want)
		}
	}
}

// TestKeys: a key and the name of a daemon make a line. What arrow keys send does nothing.
func TestKeys(t *testing.T) {
	for _, row := range []struct{ pressed, want string }{
		{"kc", "kill c"}, {"cc", "cut c"}, {"ccsb", "cut c, start b"}, {"kh", "heal"}, {"kpa", "pause a"},
		{"?q", "help, quit"},
		{"\x1b[A\x1b[B", ""}, {"k\x1b[A", ""}, {"zab\r\n", ""},
	} {
		var k keys
		var got []string
		for _, b := range []byte(row.pressed) {
			if line, _ := k.press(b); line != "" {
				got = append(got, line)
			}
		}
		if strings.Join(got, ", ") != row.want {
			t.Errorf("%q: %q, want %q", row.pressed, got, row.want)
		}
	}
}

// TestSettled: a step is over when each talker has the session, the view and the shared count of its side.
func TestSettled(t *testing.T) {
	all := []string{"ada@a", "ben@b", "cem@c", "guest@a"}
	moved := []string{"ada@a", "ben@b", "cem@a"}
	without := []condition{running, running, stopped}
	at := func(i, home int, view ...string) sight {
		return sight{home: home, at: i, view: view, counts: true, count: count{majority: len(view) > 1}}
	}
	uncounted := at(2, 2, all...)
	uncounted.count.majority = false
	cut := map[string]int{"c": 1}
	for name, row := range map[string]struct {
		s    scene
		want bool
	}{
		"whole": {scene{talkers: []sight{
			at(0, 0, all...), at(1, 1, all...), at(2, 2, all...)}}, true},
		"whole, no majority yet": {scene{talkers: []sight{
			at(0, 0, all...), at(1, 1, all...), uncounted}}, false},
		"cut, old view": {scene{cut: cut, talkers: []sight{
			at(0, 0, all...), at(1, 1, all...), at(2, 2, all...)}}, false},
		"cut": {scene{cut: cut, talkers: []sight{
			at(0, 0, all[:2]...), at(1, 1, all[:2]...), at(2, 2, all[2])}}, true},
		"killed": {scene{daemons: without, talkers: []sight{
			at(0, 0, all...), at(1, 1, all...), at(2, 2, all...)}}, false},
		"moving": {scene{daemons: without, talkers: []sight{
			at(0, 0, all[:2]...), at(1, 1, all[:2]...), at(-1, 2)}}, false},
		"moved": {scene{daemons: without, talkers: []sight{
			at(0, 0, moved...), at(1, 1, moved...), at(0, 2, moved...)}}, true},
		"killed beyond a cut": {scene{daemons: without, cut: cut, talkers: []sight{
			at(0, 0, all[:2]...), at(1, 1, all[:2]...), at(-1, 2)}}, true},
		"cut off from its other daemon": {scene{daemons: without, cut: cut, talkers: []sight{
			at(0, 0, moved...), at(1, 1, moved...), at(0, 2, moved...)}}, false},
		"away from home": {scene{talkers: []sight{
			at(0, 0, moved...), at(1, 1, moved...), at(0, 2, moved...)}}, false},
		"paused": {scene{daemons: []condition{running, running, paused}, talkers: []sight{
			at(0, 0, all[:2]...), at(1, 1, all[:2]...), at(2, 2, all...)}}, true},
		"all killed": {scene{daemons: []condition{stopped, stopped, stopped}, talkers: []sight{
			at(-1, 0), at(-1, 1), at(-1, 2)}}, true},
	} {
		if row.s.daemons == nil {
			row.s.daemons = make([]condition, len(names))
		}
		if got := row.s.settled(); got != row.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
