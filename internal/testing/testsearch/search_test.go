// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/sim"
	"evensong/internal/testing/testseed"
)

// A new profile or a new package with seeded tests needs a row.
func TestTableIsComplete(t *testing.T) {
	t.Chdir("../../..")
	plan, err := newSchedule(weights, regexp.MustCompile(""))
	if err != nil {
		t.Fatal(err)
	}
	covered := map[string]bool{}
	sum := 0
	for _, s := range plan {
		sum += s.weight
		for _, target := range s.targets {
			covered[target.String()] = true
		}
	}
	if sum != 100 {
		t.Errorf("the weights add up to %d", sum)
	}
	if covered["internal/sim TestSchedules"] || covered["internal/sim TestSeeds"] {
		t.Error("the row of a package has tests that other rows name")
	}
	if !covered["evensongtest TestFlapping"] {
		t.Error("the search misses a test that takes its seeds in a helper")
	}
	for _, p := range sim.Profiles() {
		if !covered["internal/sim TestSchedules/"+p.Name] {
			t.Errorf("add the profile %s to weights.go", p.Name)
		}
	}
	missing := maps.Clone(covered)
	err = fs.WalkDir(os.DirFS("."), ".", func(dir string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		if slices.Contains([]string{".git", "testdata", "testetcd", "testsearch"}, entry.Name()) {
			return fs.SkipDir // the step suites runs the seeds of testetcd, which need a quiet machine
		}
		tests, err := seededTests(dir)
		for _, test := range tests {
			maps.DeleteFunc(missing, func(name string, _ bool) bool { return strings.HasPrefix(name+"/", dir+" "+test+"/") })
			if !covered[dir+" "+test] && !isNamed(weights, dir, test) {
				t.Errorf("add %s to weights.go, because of %s", dir, test)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(missing) > 0 {
		t.Errorf("weights.go names tests that do not exist: %v", missing)
	}
}

// The time follows the weights, whatever a seed costs, and although one test always fails.
func TestSearch(t *testing.T) {
	quick, slow := &target{test: "quick"}, &target{test: "slow"}
	failing := &target{dir: "a", test: "TestB/c"}
	costs := map[*target]time.Duration{quick: time.Millisecond, slow: 20 * time.Second, failing: time.Second}
	plan := schedule{{60, []*target{quick}}, {40, []*target{slow, failing}}}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var elapsed time.Duration
	commands := search(ctx, io.Discard, plan, 1, func(b batch) (r result) {
		r.cpu = costs[b.target] * time.Duration(b.count)
		if b.target == failing {
			r.failure = errors.New("exit status 1")
		}
		elapsed += r.cpu
		if elapsed > 100*time.Minute {
			cancel()
		}
		return r
	})
	for target, minutes := range map[*target]time.Duration{quick: 60, slow: 20, failing: 20} {
		if target.spent.Round(time.Minute) != minutes*time.Minute {
			t.Errorf("%v has got %v, want %d minutes", target, target.spent, minutes)
		}
	}
	err := summarize(io.Discard, plan, commands)
	if !errors.Is(err, errFound) || !strings.HasSuffix(err.Error(), "go test -run '^TestB$/^c$' ./a") {
		t.Errorf("the verdict is %.200v", err)
	}
	slices.Sort(commands)
	distinct := len(slices.Compact(commands))
	if distinct != maxReports || failing.failures < 1000 {
		t.Errorf("it reports %d distinct seeds for %d failures", distinct, failing.failures)
	}
}

// TestSample is the test that TestBatch runs.
func TestSample(t *testing.T) {
	for seed := range testseed.Of(t, 1, 1) {
		if seed == highSeed {
			t.Error("a planted failure")
		}
	}
}

func TestBatch(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("a batch needs sh")
	}
	self, err := filepath.Abs(os.Args[0])
	if err != nil {
		t.Fatal(err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for name, row := range map[string]struct {
		ctx   context.Context
		test  string
		first uint64
		want  string // a part of the command; empty if the batch must not count as a failure
	}{
		"passing": {t.Context(), "TestSample", lowSeed, ""},
		"failing": {t.Context(), "TestSample", highSeed - 2, "=1000000000-1000000000 go test -run '^TestSample$'"},
		"missing": {t.Context(), "TestMissing", lowSeed, "=1000000-1000004 go test -run '^TestMissing$'"},
		"stopped": {ended, "TestSample", highSeed, ""},
	} {
		b := batch{&target{dir: ".", test: row.test}, row.first, 5}
		got := strings.Join(report(io.Discard, b, b.run(row.ctx, self)), "\n")
		if (got == "") != (row.want == "") || !strings.Contains(got, row.want) {
			t.Errorf("%s: got %q, want %q", name, got, row.want)
		}
	}
}

func TestMistakes(t *testing.T) {
	for args, want := range map[string]string{
		"": "usage", "1 a b": "usage", "0": "minutes", "10m": "minutes", "1 (": "regexp", "1 nothing": "no seeded test",
	} {
		err := run(t.Context(), strings.Fields(args))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", args, err, want)
		}
	}
}
