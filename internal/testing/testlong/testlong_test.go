// SPDX-License-Identifier: Apache-2.0

package testlong

import "testing"

// outcome records how a test would end.
type outcome struct {
	testing.TB
	end string
}

func (o *outcome) Skipf(string, ...any)  { o.end = "skip" }
func (o *outcome) Fatalf(string, ...any) { o.end = "fail" }

func TestModes(t *testing.T) {
	for _, row := range []struct {
		mode, short, long string
		size              int
	}{
		{"", "run", "skip", 1},
		{"all", "run", "run", 100},
		{"only", "skip", "run", 100},
		{"small", "run", "run", 1},
		{"yes", "fail", "fail", 1},
	} {
		t.Setenv(variable, row.mode)
		short := &outcome{t, "run"}
		long := &outcome{t, "run"}
		Case(short, false, "nothing")
		Test(long, "a release")
		size := Size(&outcome{TB: t}, 1, 100)
		if short.end != row.short || long.end != row.long || size != row.size {
			t.Errorf("got %s, %s and size %d, want %+v", short.end, long.end, size, row)
		}
	}
}
