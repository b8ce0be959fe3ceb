// SPDX-License-Identifier: Apache-2.0

// Package testseed chooses the seeds of random tests. go test tries a few. EVENSONG_SEEDS changes that:
//
//	all       a larger number, which each test chooses
//	100000    the seeds from 1 to 100,000
//	17-17     only seed 17
//
// A test must pass with any seed, because the command testsearch runs it with fresh ones, of up to ten digits.
// Demand a rare event or a mean only if [Several] is true. Judge a time that only usually holds as a rate, as
// evensongtest/rates_test.go does. Never shift the seeds, or add a protocol rule, to pass one seed. A seed that
// fails because of a known issue belongs in the table of known_test.go, which CI replays.
//
// Random tests make much garbage, and their heaps are small. So the package also lets the heap grow further before each
// collection.
package testseed

import (
	"cmp"
	"fmt"
	"iter"
	"os"
	"regexp"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const variable = "EVENSONG_SEEDS"

func init() {
	debug.SetGCPercent(1000)
	limitCycle()
}

// limitCycle collects the garbage every ten seconds. A sync.Pool keeps its owner, and so a whole finished cluster,
// alive for one more cycle. At this percentage, each cycle of a long run would otherwise be larger than the last.
func limitCycle() {
	time.AfterFunc(10*time.Second, func() {
		runtime.GC()
		limitCycle()
	})
}

// span returns the first and the last seed that the variable's text selects.
func span(text string, few, all uint64) (from, to uint64, err error) {
	switch text {
	case "":
		return 1, few, nil
	case "all":
		return 1, all, nil
	}
	first, last, both := strings.Cut(text, "-")
	if !both {
		first, last = "1", text
	}
	from, bad := strconv.ParseUint(first, 10, 64)
	to, worse := strconv.ParseUint(last, 10, 64)
	if cmp.Or(bad, worse) != nil || to < from {
		return 0, 0, fmt.Errorf("%s=%s: want all, 1000 or 17-17", variable, text)
	}
	return from, to, nil
}

func chosen(t testing.TB, few, all uint64) (from, to uint64) {
	t.Helper()
	from, to, err := span(os.Getenv(variable), few, all)
	if err != nil {
		t.Fatal(err)
	}
	if to < from {
		t.Skipf("%s=all runs it", variable)
	}
	return from, to
}

// Several reports whether there are enough seeds to demand a rare event or a mean. That needs the test's
// own seeds, which begin with 1: a sample of other seeds may lack a rare event.
func Several() bool {
	from, to, _ := span(os.Getenv(variable), 2, 2)
	return from == 1 && to > 1
}

// Range returns the first seed and their number, for a test that passes them on.
func Range(t testing.TB, few, all uint64) (first uint64, count int) {
	t.Helper()
	from, to := chosen(t, few, all)
	return from, int(to - from + 1)
}

// again is the command that repeats one seed.
func again(t testing.TB, seed uint64) string {
	path := "."
	if info, ok := debug.ReadBuildInfo(); ok {
		path = strings.TrimSuffix(info.Path, ".test")
	}
	return "to repeat: " + Command(path, t.Name(), seed, seed)
}

// Command returns the shell command that runs a test of a package with a range of seeds.
func Command(pkg, test string, first, last uint64) string {
	pattern := strings.ReplaceAll(Pattern(test), "'", ".") // for the shell
	return fmt.Sprintf("EVENSONG_LONG=all %s=%d-%d go test -run '%s' %s", variable, first, last, pattern, pkg)
}

// Pattern returns the argument of go test -run that selects exactly one test or subtest.
func Pattern(test string) string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(test), "/", "$/^") + "$"
}

// Of returns the seeds from 1 to few, or to all. It ends with the first seed that fails, and says how to repeat it.
func Of(t testing.TB, few, all uint64) iter.Seq[uint64] {
	t.Helper()
	from, to := chosen(t, few, all)
	return func(yield func(uint64) bool) {
		for seed := from; seed <= to && !t.Failed(); seed++ {
			if !one(t, seed, yield) {
				return
			}
		}
	}
}

func one(t testing.TB, seed uint64, yield func(uint64) bool) (more bool) {
	returned := false
	defer func() { // also after t.Fatal and in a panic
		if t.Failed() || !returned && !t.Skipped() {
			t.Log(again(t, seed))
		}
	}()
	more = yield(seed)
	returned = true
	return more
}

// Each calls run for the same seeds as Of, on all processors at once. run returns an error text, or an empty string.
func Each(t testing.TB, few, all uint64, run func(seed uint64) (bad string)) {
	t.Helper()
	from, to := chosen(t, few, all)
	var next atomic.Uint64
	next.Store(from)
	var group sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		group.Go(func() {
			seed := from
			returned := false
			defer func() {
				if !returned { // a panic ends the process before the test can log
					fmt.Fprintln(os.Stderr, again(t, seed))
				}
			}()
			for seed = next.Add(1) - 1; seed <= to && !t.Failed(); seed = next.Add(1) - 1 {
				if bad := run(seed); bad != "" {
					t.Errorf("seed %d: %s\n%s", seed, strings.TrimSpace(bad), again(t, seed))
				}
			}
			returned = true
		})
	}
	group.Wait()
}
