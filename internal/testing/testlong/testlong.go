// SPDX-License-Identifier: Apache-2.0

// Package testlong marks the tests that a plain go test skips. They need a release from the history, another program,
// large data or a long simulation. EVENSONG_LONG selects them:
//
//	all     runs the long tests and cases beside the short ones
//	only    also skips the short cases of [Case] and [Cases], because another step of CI has run them
//
// CI finds the long tests by their calls of [Test], [Case], [Cases] and [Size]. These calls must stand in the body of
// a test function. A call in a helper turns the lane red.
//
// Begin a long test with a call such as testlong.Test(t, "large data"). With -v, go test prints that reason for the
// skip. The test's package decides which step of CI runs it:
//
//	sim       internal/proto, internal/sim and internal/server/wal
//	virtual   evensongtest
//	long      all others; the step race repeats those of its packages
//
// Once compiled, "go test work" may cost 240 s of CPU time. [Cases] leaves it a sample of a large table. Most tests may
// lower a limit of the product, as long as one test keeps its real size.
//
// These variables enlarge single tests:
//
//	EVENSONG_CAUSES_RUNS   random runs that test "evensong explain"; 100 by default
//	EVENSONG_HANDOVERS     how often the long TestLockHandOvers passes a lock on; 21 by default
//	EVENSONG_MACHINE_MIB   the size of the state in the long TestLargeMachine of package daemon; 2 by default
//	EVENSONG_C_FUZZ        how long to fuzz the C library, such as 10m
package testlong

import (
	"iter"
	"os"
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

// Cases divides a table of similar cases: each n-th one is short, beginning with the first, and the others are long. It
// yields those that run, with their places in the table.
func Cases[T any](t testing.TB, n int, table []T) iter.Seq2[int, T] {
	t.Helper()
	mode := selected(t)
	if mode == "" {
		t.Logf("This is the short form, with one case in %d. Set %s=all to run all %d.", n, variable, len(table))
	}
	return func(yield func(int, T) bool) {
		for i, c := range table {
			isShort := i%n == 0
			runs := mode == "all" || isShort == (mode == "")
			if runs && !yield(i, c) {
				return
			}
		}
	}
}

// Size returns the size of a test that has a short and a long form, and says which form runs.
func Size[T comparable](t testing.TB, short, long T) T {
	t.Helper()
	if Enabled(t) {
		return long
	}
	if short != long {
		t.Logf("This is the short form, with %v. Set %s=all to run it with %v.", short, variable, long)
	}
	return short
}

// Need ends the test if err says that the machine lacks something. A plain go test skips it. A run of long tests fails.
func Need(t testing.TB, need string, err error) {
	t.Helper()
	switch {
	case err == nil:
	case Enabled(t):
		t.Fatalf("It needs %s: %v", need, err)
	default:
		t.Skipf("It needs %s: %v", need, err)
	}
}

// Enabled reports whether the long tests run.
func Enabled(t testing.TB) bool {
	t.Helper()
	return selected(t) != ""
}

func selected(t testing.TB) string {
	t.Helper()
	mode := os.Getenv(variable)
	if mode != "" && mode != "all" && mode != "only" {
		t.Fatalf("unknown %s=%s: use all or only", variable, mode)
	}
	return mode
}
