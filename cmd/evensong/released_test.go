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

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testrelease"
	"evensong/internal/testing/testtext"
)

// removed has the deprecated parts of the previous release's surface that this source lacks. The changelog has an
// upgrade step for each.
var removed = []string{
	`flag evensong data voters remove --timeout default "5s" alone ""`,
	"go client.Conn.Members(context.Context, string) (client.ViewID, []string, bool, error)",
	"go client.Conn.Waiting() (int)",
	"go client.WithPriority(int) (client.Option)",
	"go vsync.Conn.More() (int)",
}

// renamed gives internal types of JSON their present names, which users do not see.
var renamed = strings.NewReplacer("ShortTimers", "Trouble")

var record = flag.Bool("record", false, "list the surface of the release anew, from its source")

// TestReleasedSurface: everything that users can rely on in the previous release is still there, and means the same.
//
//	go test -v -run TestReleasedSurface ./cmd/evensong                   # also lists what is new
//	go test -v -run TestReleasedSurface ./cmd/evensong -record           # with a list made from the release's source
func TestReleasedSurface(t *testing.T) {
	testlong.Test(t, "many runs of the command")
	path := "testdata/" + testrelease.Previous[:8] + ".txt"
	if *record {
		recordReleasedSurface(t, path)
	}
	released := sortedLines(renamed.Replace(string(testtext.ReadFile(t, path))))
	today := sortedLines(strings.Join(surface(t, "../.."), "\n")) // the type of a field can have several lines
	for _, line := range released {
		if !has(today, line) && !slices.Contains(removed, line) {
			t.Errorf("removed or changed: %s", line)
		}
	}
	for _, line := range removed {
		if has(today, line) || !has(released, line) {
			t.Errorf("listed as removed by mistake: %s", line)
		}
	}
	for _, line := range today {
		if !has(released, line) {
			t.Logf("new: %s", line)
		}
	}
}

func sortedLines(text string) []string {
	return slices.Sorted(strings.SplitSeq(strings.TrimSpace(text), "\n"))
}

func has(sorted []string, line string) bool {
	_, found := slices.BinarySearch(sorted, line)
	return found
}

// recordReleasedSurface runs the surface_test.go of the previous release.
func recordReleasedSurface(t *testing.T, path string) {
	file, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("go", "test", "-count=1", "-run", "TestPrintSurface$", "./cmd/evensong")
	cmd.Dir, cmd.Env = testrelease.Source(t, testrelease.Previous), append(os.Environ(), "EVENSONG_SURFACE="+file)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
