// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"evensong/internal/testing/testrelease"
)

// releasedDriver runs schedules of a profile and prints those that fail.
const releasedDriver = `package main

import (
	"fmt"
	"os"
	"strconv"

	"evensong/internal/sim"
)

func main() {
	var a sim.Arena
	first, _ := strconv.ParseUint(os.Args[2], 10, 64)
	n, _ := strconv.ParseUint(os.Args[3], 10, 64)
	failed, letters := 0, 0
	for seed := first; seed < first+n && failed < 3; seed++ {
		r, err := a.Run(seed, os.Args[1])
		if err != nil {
			panic(err)
		}
		if r.Failed() {
			failed++
			fmt.Printf("schedule %d: %v\n", seed, r.Violations[0])
		}
		arrived, bad := sim.RunLetters(seed, os.Args[1])
		if letters += arrived; bad != "" {
			failed++
			fmt.Printf("schedule %d with messages of admin planes: %s\n", seed, bad)
		}
	}
	fmt.Printf("%d schedules with %d starts of released daemons, %d messages of admin planes\n", n, sim.ReleasedStarts, letters)
	if failed > 0 || sim.ReleasedStarts == 0 {
		os.Exit(1)
	}
}
`

// TestReleasedDaemons simulates rings in which the older daemons run the protocols of the release, taken from the
// history of the repository. EVENSONG_RELEASED is the number of schedules of each profile.
func TestReleasedDaemons(t *testing.T) {
	n := os.Getenv("EVENSONG_RELEASED")
	if n == "" {
		t.Skip("EVENSONG_RELEASED is not set")
	}
	source, build := t.TempDir(), t.TempDir()
	if err := testrelease.Source(testrelease.First, source, "internal/proto"); err != nil {
		t.Skip("NOT RUN: ", err)
	}
	abs, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	replace := map[string]string{}
	add := func(path, text string) {
		file := filepath.Join(build, strings.ReplaceAll(path, "/", "-"))
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		replace[filepath.Join(abs, filepath.FromSlash(path))] = file
	}
	read := func(path string) string {
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	packages := []string{"seq", "packet", "frame", "ring", "membership", "order", "groups", "access", "session", "node"}
	var rewrites []string
	for _, p := range packages {
		rewrites = append(rewrites, `"evensong/internal/proto/`+p+`"`, `"evensong/internal/released/`+p+`"`)
	}
	rewrites = append(rewrites, `"evensong/internal/proto/prefetch"`, `"evensong/internal/released/prefetch"`)
	// The release has its own window, but shares the type of positions with package evs.
	rewrites = append(rewrites, "type Num uint64", "import shared \"evensong/internal/proto/seq\"\n\ntype Num = shared.Num")
	add("internal/released/prefetch/none.go", "package prefetch\n\nfunc Read([]byte) {}\n\nfunc Write([]byte) {}\n\nfunc Line(*byte) {}\n")
	for _, p := range packages {
		files, err := filepath.Glob(filepath.Join(source, "internal", "proto", p, "*.go"))
		if err != nil || len(files) == 0 {
			t.Fatalf("package %s of the release: %v", p, err)
		}
		for _, f := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
			add("internal/released/"+p+"/"+filepath.Base(f), strings.NewReplacer(rewrites...).Replace(read(f)))
		}
	}
	add("internal/sim/releasedmachine.go", read("testdata/released/machine.go.txt"))
	add("internal/sim/releaseddriver/driver.go", releasedDriver)
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	add("overlay.json", string(overlay))
	program := filepath.Join(build, "driver.exe")
	cmd := exec.Command("go", "build", "-overlay", filepath.Join(build, "overlay.json"), "-o", program, "./internal/sim/releaseddriver")
	cmd.Dir = abs
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("the simulator with daemons of the release does not build: %v\n%s", err, out)
	}
	for _, profile := range []string{"mixed", "partition", "restart", "asym", "churn", "reload", "primary", "pressure", "group", "table", "strangers"} {
		t.Run(profile, func(t *testing.T) {
			t.Parallel()
			out, err := exec.Command(program, profile, "1", n).CombinedOutput()
			if err != nil {
				t.Errorf("%v: %.4000s", err, out)
			}
			t.Log(strings.TrimSpace(string(out)))
		})
	}
}
