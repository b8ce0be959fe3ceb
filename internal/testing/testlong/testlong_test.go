// SPDX-License-Identifier: Apache-2.0

package testlong

import (
	"os"
	"testing"
)

// outcome records how a test would end.
type outcome struct {
	testing.TB
	end string
}

func (o *outcome) Skipf(string, ...any)  { o.end = "skip" }
func (o *outcome) Fatalf(string, ...any) { o.end = "fail" }

func TestModes(t *testing.T) {
	for _, row := range []struct {
		mode, short, long, lacking string
		size                       int
	}{
		{"", "run", "skip", "skip", 1},
		{"all", "run", "run", "fail", 100},
		{"only", "skip", "run", "fail", 100},
		{"yes", "fail", "fail", "fail", 100},
	} {
		t.Setenv(variable, row.mode)
		short := &outcome{t, "run"}
		long := &outcome{t, "run"}
		lacking := &outcome{t, "run"}
		Case(short, false, "nothing")
		Test(long, "a release")
		Need(lacking, "a program", os.ErrNotExist)
		got := row
		got.short = short.end
		got.long = long.end
		got.lacking = lacking.end
		got.size = Size(&outcome{TB: t}, 1, 100)
		if got != row {
			t.Errorf("got %+v, want %+v", got, row)
		}
	}
}

// The steps of CI together run each case once.
func TestEachCaseRunsOnce(t *testing.T) {
	for mode, want := range map[string]string{"": "ad", "only": "bce", "all": "abcde"} {
		t.Setenv(variable, mode)
		var got []byte
		for _, c := range Cases(t, 3, []byte("abcde")) {
			got = append(got, c)
		}
		if string(got) != want {
			t.Errorf("%s=%s runs %s, want %s", variable, mode, got, want)
		}
	}
}
