// SPDX-License-Identifier: Apache-2.0

package main

import (
	"io"
	"strings"
	"testing"

	"evensong/bench/run"
)

func TestFlags(t *testing.T) {
	for args, want := range map[string]string{ // want: part of the error
		"-part updates -daemons 3": "",
		"-part ask,expiry":         "",
		"-part slow":               "want some of updates,rolling,kills,sessions,ask,expiry",
		"-daemons 3,8":             "want numbers from 1 to 7",
		"-bytes 7":                 "-bytes 7: want 88 to 100000",
		"-pairs 0":                 "numbers and times must be positive",
		"-entries 0":               "numbers and times must be positive",
		"-durability tape":         "-durability tape: want memory or disk",
	} {
		err := new(run.Bench).Parse(&options{}, strings.Fields(args), io.Discard)
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: error %v, want %q", args, err, want)
		}
	}
}
