// SPDX-License-Identifier: Apache-2.0

package main

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"evensong/internal/testrelease"
)

// releasedSurfaces has, for each release, the file with what surface lists for its source.
var releasedSurfaces = map[string]string{
	testrelease.First: "testdata/2c9308f.txt", testrelease.WithData: "testdata/9a6e7e61.txt",
}

var record = flag.Bool("record", false, "list the surface of the release anew, from its source")

// TestReleasedSurface: everything that users can rely on in a release is still there, and means the same.
//
//	go test -v -run TestReleasedSurface ./cmd/evensong                   # also lists what is new
//	go test -v -run TestReleasedSurface ./cmd/evensong -record           # with a list made from the release's source
func TestReleasedSurface(t *testing.T) {
	today := surface(t, "../..")
	for commit, file := range releasedSurfaces {
		t.Run(commit[:7], func(t *testing.T) { checkReleasedSurface(t, commit, file, today) })
	}
}

func checkReleasedSurface(t *testing.T, commit, releasedSurface string, today []string) {
	if *record {
		recordReleasedSurface(t, commit, releasedSurface)
	}
	b, err := os.ReadFile(releasedSurface)
	if err != nil {
		t.Fatal(err)
	}
	released := strings.Split(strings.TrimSpace(string(b)), "\n")
	for _, line := range released {
		if _, found := slices.BinarySearch(today, line); !found {
			t.Errorf("removed or changed: %s", line)
		}
	}
	for _, line := range today {
		if _, found := slices.BinarySearch(released, line); !found {
			t.Logf("new: %s", line)
		}
	}
}

// recordReleasedSurface compiles surface_test.go with the source of the release.
func recordReleasedSurface(t *testing.T, commit, releasedSurface string) {
	dir := t.TempDir()
	if err := testrelease.Source(commit, dir); err != nil {
		t.Fatal(err)
	}
	const lister = "surface_test.go"
	b, err := os.ReadFile(lister)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "cmd/evensong", lister), b, 0o644); err != nil {
		t.Fatal(err)
	}
	file, err := filepath.Abs(releasedSurface)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("go", "test", "-count=1", "-run", "TestPrintSurface$", "./cmd/evensong")
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "EVENSONG_SURFACE="+file)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
