// SPDX-License-Identifier: Apache-2.0

package main

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"evensong/internal/testing/testrelease"
)

// releasedSurfaces has, for each release, the file with what surface lists for its source.
var releasedSurfaces = map[string]string{
	testrelease.First:     "testdata/2c9308f.txt",
	testrelease.WithData:  "testdata/9a6e7e61.txt",
	testrelease.WithEtcd:  "testdata/83c48666.txt",
	testrelease.WithUsers: "testdata/2de819a7.txt",
	testrelease.WithSlots: "testdata/5ccaf3e3.txt",
	testrelease.WithLevel: "testdata/139d1700.txt",
	testrelease.WithSites: "testdata/641cde42.txt",
	testrelease.WithTCP:   "testdata/4c7564cf.txt",
}

// moved gives the names of today to the packages that the lists of the releases name.
var moved = strings.NewReplacer(
	"json internal/config.", "json internal/server/config.", "json internal/events.", "json internal/admin/history.",
	"json internal/ping.", "json internal/admin/ping.", "json internal/proto/serve.", "json internal/proto/datajson.",
	"json internal/proto/dataserver.", "json internal/proto/datajson.",
	"json internal/cli/data.dropped", "json internal/cli/data.dropped",
	"json internal/cli/data.", "json internal/backup.",
	"json internal/tools/data.dropped", "json internal/cli/data.dropped",
	"json internal/tools/data.", "json internal/backup.",
	"json internal/tools/link.", "json internal/cli/udptest.", "json internal/tools/", "json internal/cli/",
	" events.", " history.", "]events.", "]history.", "*events.", "*history.", "*link.", "*udptest.",
)

// ofAPI matches the package of the admin API's types, in the releases and today. The comparison ignores it.
var ofAPI = regexp.MustCompile(`\b(admin/api|admin|api)\.([A-Z])`)

// ofEtcd matches the answers of etcd's JSON gateway, which 0.2.0 reads. They are no surface of Evensong.
var ofEtcd = regexp.MustCompile(`(?m)^json internal/cli/data\.etcd(Error|Lease|Page).*\n((\t.*\n)+}\n)?`)

var record = flag.Bool("record", false, "list the surface of the release anew, from its source")

// TestReleasedSurface: everything that users can rely on in a release is still there, and means the same.
//
//	go test -v -run TestReleasedSurface ./cmd/evensong                   # also lists what is new
//	go test -v -run TestReleasedSurface ./cmd/evensong -record           # with a list made from the release's source
func TestReleasedSurface(t *testing.T) {
	all := strings.Join(surface(t, "../.."), "\n")
	today := strings.Split(ofAPI.ReplaceAllString(all, "$2"), "\n") // the type of a field can have several lines
	slices.Sort(today)
	testrelease.Run(t, testrelease.All, func(t *testing.T, commit string) {
		checkReleasedSurface(t, commit, releasedSurfaces[commit], today)
	})
}

func checkReleasedSurface(t *testing.T, commit, releasedSurface string, today []string) {
	if *record {
		recordReleasedSurface(t, commit, releasedSurface)
	}
	b, err := os.ReadFile(releasedSurface)
	if err != nil {
		t.Fatal(err)
	}
	b = ofEtcd.ReplaceAll(b, nil)
	b = ofAPI.ReplaceAll(b, []byte("$2"))
	released := strings.Split(strings.TrimSpace(moved.Replace(string(b))), "\n")
	slices.Sort(released)
	for _, line := range released {
		_, found := slices.BinarySearch(today, line)
		isWidened := strings.HasPrefix(line, "json ") && strings.HasSuffix(line, " int") && slices.Contains(today, line+"64")
		if !found && !isWidened { // JSON has the same number for an int and an int64
			t.Errorf("removed or changed: %s", line)
		}
	}
	for _, line := range today {
		if _, found := slices.BinarySearch(released, line); !found {
			t.Logf("new: %s", line)
		}
	}
}

// recordReleasedSurface runs the surface_test.go of a release. The first release lacks that file, and takes it from
// the second one.
func recordReleasedSurface(t *testing.T, commit, releasedSurface string) {
	dir := testrelease.Source(t, commit)
	if commit == testrelease.First {
		const lister = "cmd/evensong/surface_test.go"
		second := testrelease.Source(t, testrelease.WithData, lister)
		err := os.Rename(filepath.Join(second, lister), filepath.Join(dir, lister))
		if err != nil {
			t.Fatal(err)
		}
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
