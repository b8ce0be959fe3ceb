// SPDX-License-Identifier: Apache-2.0

package testrelease

import (
	"debug/buildinfo"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"evensong/internal/testing/testlong"
)

// A build that ends halfway leaves no entry. Of the concurrent callers after it, only one builds.
func TestCached(t *testing.T) {
	cache := t.TempDir()
	var callers sync.WaitGroup
	callers.Go(func() {
		cached(t, cache, "a/program", func(output string) {
			must(t, os.WriteFile(output, []byte("half"), 0o755))
			runtime.Goexit()
		})
	})
	callers.Wait()
	var builds atomic.Int32
	for range 8 {
		callers.Go(func() {
			text, err := os.ReadFile(cached(t, cache, "a/program", func(output string) {
				builds.Add(1)
				must(t, os.WriteFile(output, []byte("whole"), 0o755))
			}))
			if string(text) != "whole" {
				t.Errorf("the entry has %q: %v", text, err)
			}
		})
	}
	callers.Wait()
	if builds.Load() != 1 {
		t.Errorf("%d builds, want 1", builds.Load())
	}
}

// mainWith returns a new directory with one file.
func mainWith(t *testing.T, name, text string) string {
	dir := filepath.Join(t.TempDir(), "main")
	must(t, os.Mkdir(dir, 0o755))
	must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	return dir
}

// An entry depends on the release and on the added files, but not on their place.
func TestEntry(t *testing.T) {
	first := entry(t, First, mainWith(t, "a.go", "1"))
	again := entry(t, First, mainWith(t, "a.go", "1"))
	if again != first {
		t.Errorf("the same files have the entries %s and %s", first, again)
	}
	entries := []string{
		first, entry(t, First, mainWith(t, "a.go", "2")), entry(t, First, mainWith(t, "b.go", "1")),
		entry(t, WithData, mainWith(t, "a.go", "1")), entry(t, First, Daemon), entry(t, WithData, Daemon),
	}
	slices.Sort(entries)
	if len(slices.Compact(slices.Clone(entries))) != len(entries) {
		t.Errorf("different programs share an entry: %q", entries)
	}
}

// A program has the source of its release, and none of the caller's settings. A second call needs no other program.
func TestProgram(t *testing.T) {
	testlong.Test(t, "a release from the history")
	cache, err := exec.Command("go", "env", "GOCACHE").Output()
	must(t, err)
	t.Setenv("GOCACHE", strings.TrimSpace(string(cache)))
	t.Setenv("XDG_CACHE_HOME", t.TempDir()) // other systems than Linux and BSD may have the entry already
	t.Setenv("CGO_ENABLED", "1")
	t.Setenv("GOFLAGS", "-race")
	main := mainWith(t, "main.go", `package main
		import "evensong/internal/shared/version"
		func main() { print(version.Number) }`)
	program := Program(t, WithUsers, main)
	out, err := exec.CommandContext(t.Context(), program).CombinedOutput()
	if string(out) != "0.3.0" {
		t.Errorf("the program prints %q: %v", out, err)
	}
	info, err := buildinfo.ReadFile(program)
	must(t, err)
	for _, want := range []debug.BuildSetting{{Key: "CGO_ENABLED", Value: "0"}, {Key: "-trimpath", Value: "true"}} {
		if !slices.Contains(info.Settings, want) {
			t.Errorf("the build lacks %v: %v", want, info.Settings)
		}
	}
	t.Setenv("PATH", "")
	again := Program(t, WithUsers, main)
	if again != program {
		t.Errorf("the second call returns %s, want %s", again, program)
	}
}
