// SPDX-License-Identifier: Apache-2.0

// Package testlong marks the tests that a plain go test skips. They need a release from the history, another program,
// large data or a long simulation. EVENSONG_LONG selects them:
//
//	all     runs the long tests and cases beside the short ones
//	only    also skips the short cases of [Case], because another step of CI has run them
//	small   is like all, but [Size] gives the short form; the race detector finds the same goroutines there
//
// CI finds the long tests by the word "testlong." in the body of a test function. So call this package there, and not
// in a helper. A long test that CI misses turns the lane red, because no step runs it.
package testlong

import (
	"os"
	"slices"
	"testing"
)

const variable = "EVENSONG_LONG"

// Test skips a long test, unless the variable is set. need completes the sentence "It needs ...".
func Test(t testing.TB, need string) {
	t.Helper()
	Case(t, true, need)
}

// Case is [Test] for a subtest in a table that has both short and long cases.
func Case(t testing.TB, isLong bool, need string) {
	t.Helper()
	mode := selected(t)
	switch {
	case isLong && mode == "":
		t.Skipf("It needs %s. Set %s=all to run it.", need, variable)
	case !isLong && mode == "only":
		t.Skipf("It is short, and %s=only omits short cases.", variable)
	}
}

// Size returns the size of a test that has a short and a long form, and says which form runs.
func Size[T comparable](t testing.TB, short, long T) T {
	t.Helper()
	mode := selected(t)
	if mode == "all" || mode == "only" {
		return long
	}
	if short != long {
		t.Logf("This is the short form, with %v. Set %s=all to run it with %v.", short, variable, long)
	}
	return short
}

func selected(t testing.TB) string {
	t.Helper()
	mode := os.Getenv(variable)
	if !slices.Contains([]string{"", "all", "only", "small"}, mode) {
		t.Fatalf("unknown %s=%s: use all, only or small", variable, mode)
	}
	return mode
}
