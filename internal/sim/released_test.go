// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"evensong/internal/testing/testrelease"
)

// releasedProfiles has the profiles that run with the previous release. The name expiry stands for RunExpiry.
var releasedProfiles = []string{"mixed", "restart", "disk", "recovery", "delay", "segments", "expiry", "raise"}

// releasedSeeds returns EVENSONG_RELEASED: the number of schedules of each kind, or a range of seeds such as 17-17.
func releasedSeeds(t *testing.T) string {
	seeds := os.Getenv("EVENSONG_RELEASED")
	if seeds == "" {
		t.Skip("EVENSONG_RELEASED is not set")
	}
	return seeds
}

// TestReleasedDaemons simulates rings in which some daemons run the protocols of the previous release, taken from the
// history of the repository.
func TestReleasedDaemons(t *testing.T) {
	seeds := releasedSeeds(t)
	program := testrelease.Build(t, "-overlay", releasedOverlay(t), "./internal/sim/releaseddriver")
	var mu sync.Mutex
	proofs := map[string]int{}
	profilesRun := 0
	t.Cleanup(func() {
		isSelection := profilesRun < len(releasedProfiles) || strings.Contains(seeds, "-")
		for what, count := range proofs {
			if count == 0 && !isSelection {
				t.Errorf("the schedules with released daemons have no %s", what)
			}
		}
	})
	for _, profile := range releasedProfiles {
		t.Run(profile, func(t *testing.T) {
			t.Parallel()
			var counts map[string]int
			var failures strings.Builder
			cmd := exec.Command(program, profile, seeds)
			cmd.Stderr = &failures
			out, err := cmd.Output()
			err = errors.Join(err, json.Unmarshal(out, &counts))
			if err != nil {
				t.Errorf("%v\n%.4000s", err, failures.String())
			}
			t.Log(counts)
			mu.Lock()
			defer mu.Unlock()
			profilesRun++
			for what, count := range counts {
				proofs[what] += count
			}
		})
	}
}

// TestProgramsWithReleasedDaemons runs the tests of locks and of linearizable calls with the previous release.
func TestProgramsWithReleasedDaemons(t *testing.T) {
	seeds := releasedSeeds(t)
	program := testrelease.BuildTest(t, "-overlay", releasedOverlay(t), "./internal/sim")
	for _, name := range []string{"TestLockDelays", "TestLinearDelays", "TestLinearEarly", "TestRaise"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.Command(program, "-test.v", "-test.run", "^"+name+"$")
			// The adapter of the release has global variables, so only one schedule may run at a time.
			cmd.Env = append(cmd.Environ(), "EVENSONG_SEEDS="+seeds, "EVENSONG_LONG=all", "GOMAXPROCS=1")
			out, err := cmd.CombinedOutput()
			t.Logf("%.4000s", out)
			if err != nil || !strings.Contains(string(out), "--- PASS: "+name) {
				t.Errorf("the test has not passed (%v); repeat a seed here, as with EVENSONG_RELEASED=17-17", err)
			}
		})
	}
}

// copyHooks let the simulator count the snapshots that a released replica gives and takes.
var copyHooks = []string{
	"func (d *Donor) giveSnapshot(r *request, c *content, fx *Effects) {",
	"var Gives func(to string)\n\n" +
		"func (d *Donor) giveSnapshot(r *request, c *content, fx *Effects) {\nGives(r.sender)",
	"// installDownload continues the", "var Asks func(me, donor string)\nvar Installs func(me string)\n\n//",
	"s := d.snapshot // its entries", "Asks(m.cfg.Me, d.donor)\nInstalls(m.cfg.Me)\ns := d.snapshot //",
}

// releasedOverlay returns the path of an overlay that adds the packages of the previous release below
// internal/released.
func releasedOverlay(t *testing.T) string {
	source, build := testrelease.Source(t, testrelease.Previous, "internal"), t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	root, err := filepath.Abs("../..")
	must(err)
	replace := map[string]string{}
	add := func(path, from string, rewrites ...string) {
		b, err := os.ReadFile(from)
		must(err)
		file := filepath.Join(build, strings.ReplaceAll(path, "/", "-"))
		must(os.WriteFile(file, []byte(strings.NewReplacer(rewrites...).Replace(string(b))), 0o644))
		replace[filepath.Join(root, filepath.FromSlash(path))] = file
	}
	// The release has its own window, but shares the type of positions with package evs.
	rewrites := []string{"type Num uint64", "import shared \"evensong/internal/proto/seq\"\n\ntype Num = shared.Num"}
	rewrites = append(rewrites, copyHooks...)
	packages := strings.Fields(`proto/seq proto/packet proto/frame proto/binfmt proto/ring proto/membership proto/path
		proto/order proto/groups proto/access proto/session proto/node proto/data proto/dataserver proto/replica
		proto/datajson proto/persist proto/slots proto/health proto/update proto/rtt proto/btree server/wal
		proto/peers proto/detect proto/admit proto/congestion proto/choice proto/lineage proto/quorum
		proto/disklog proto/advice proto/shares`)
	for _, p := range append(packages, "proto/prefetch") {
		rewrites = append(rewrites, `"evensong/internal/`+p+`"`, `"evensong/internal/released/`+path.Base(p)+`"`)
	}
	for _, p := range packages {
		files, err := filepath.Glob(filepath.Join(source, "internal", p, "*.go"))
		must(err)
		for _, f := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
			add("internal/released/"+path.Base(p)+"/"+filepath.Base(f), f, rewrites...)
		}
	}
	// The release names its level by a set of features.
	add("internal/proto/evs/features.go", filepath.Join(source, "internal/proto/evs/features.go"))
	add("internal/proto/evs/evs.go", "../proto/evs/evs.go",
		"type Configuration struct {", "type Configuration struct {\nFeatures Features")
	// Any daemon can go back to the release, so new data must have rules that the release knows.
	add("internal/proto/replica/choose.go", "../proto/replica/choose.go", "RulesOf(m.level)", "data.LiveRules")
	add("internal/released/prefetch/none.go", "testdata/released/prefetch.go.txt")
	add("internal/sim/releasedmachine.go", "testdata/released/machine.go.txt")
	add("internal/sim/releasedkeeper.go", "testdata/released/keeper.go.txt")
	// This file of the release's tests has the inputs for the keeper's loop.
	add("internal/released/node/inputs.go", filepath.Join(source, "internal/proto/node/data_disk_test.go"), rewrites...)
	add("internal/sim/releaseddriver/driver.go", "testdata/released/driver.go.txt")
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	must(err)
	must(os.WriteFile(filepath.Join(build, "overlay.json"), overlay, 0o644))
	// The overlay's files count by their text, so Go's build cache has the packages of an earlier run.
	return filepath.Join(build, "overlay.json")
}
