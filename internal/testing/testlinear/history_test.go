// SPDX-License-Identifier: Apache-2.0

package testlinear

import (
	"strings"
	"testing"

	"evensong/internal/proto/update"
)

// The calls of each history begin and end one after the other. Those without an outcome stay open.
func TestCheck(t *testing.T) {
	sum := func(n int64) call { return call{verb: readCounter, sum: n, outcome: update.Done} }
	value := func(v string) call { return call{verb: readKey, key: "a", got: v, outcome: update.Done} }
	add := func(place int, sum int64, o update.Outcome) call {
		return call{verb: add, delta: 1, place: place, sum: sum, outcome: o}
	}
	put := func(place int, v string) call {
		return call{verb: put, key: "a", value: v, place: place, outcome: update.Done}
	}
	putIf := func(place int, old string, o update.Outcome) call {
		return call{verb: putIf, key: "a", old: old, value: "new", place: place, outcome: o}
	}
	for _, x := range []struct {
		name  string
		right bool
		calls []call
	}{
		{"seen", true, []call{add(1, 1, update.Done), sum(1)}},
		{"stale read", false, []call{add(1, 1, update.Done), sum(0)}},
		{"wrong result", false, []call{add(1, 2, update.Done)}},
		{"open, and not in the log", true, []call{add(0, 0, 0), sum(0)}},
		{"open, not in the log, and seen", false, []call{add(0, 0, 0), sum(1)}},
		{"open, in the log, and seen late", true, []call{add(1, 0, 0), sum(0), sum(1)}},
		{"open, in the log, and gone again", false, []call{add(1, 0, 0), sum(1), sum(0)}},
		{"answered, and not in the log", false, []call{add(0, 1, update.Done)}},
		{"canceled", true, []call{add(0, 0, update.Canceled), sum(0)}},
		{"canceled, and in the log", false, []call{add(1, 0, update.Canceled)}},
		{"overwritten", true, []call{put(1, "x"), put(2, "y"), value("y")}},
		{"log against time", false, []call{put(2, "x"), put(1, "y")}},
		{"condition holds", true, []call{put(1, "x"), putIf(2, "x", update.Done), value("new")}},
		{"condition does not hold", false, []call{put(1, "x"), putIf(2, "y", update.Done), value("new")}},
		{"needless conflict", false, []call{put(1, "x"), putIf(2, "x", update.Conflict)}},
		{"open conflict", true, []call{put(1, "x"), putIf(2, "y", 0), value("x")}},
	} {
		var h History
		for _, c := range x.calls {
			if h.begin(&c); c.outcome != 0 {
				h.end(&c, c.outcome)
			}
		}
		if err := h.Check(); (err == nil) != x.right || err != nil && !strings.HasPrefix(err.Error(), "DATA-2: ") {
			t.Errorf("%s: %v", x.name, err)
		}
	}
}
