// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"encoding/json"
	"errors"
	"maps"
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

// releasedProfiles has the profiles that run with each release. Those of the groups need only the oldest one.
// The name expiry stands for RunExpiry.
var releasedProfiles = map[string][]string{
	testrelease.First: {
		"mixed", "partition", "restart", "asym", "churn", "reload", "primary", "pressure", "group", "table", "strangers",
	},
	testrelease.WithEtcd:  {"mixed", "restart", "damage", "disk", "recovery", "expiry"},
	testrelease.WithUsers: {"mixed", "disk", "recovery", "expiry"},
	testrelease.WithSlots: {"mixed", "restart", "disk", "recovery", "delay"},
	testrelease.WithLevel: {"mixed", "restart", "disk", "recovery", "delay", "segments"},
	testrelease.WithSites: {"mixed", "restart", "disk", "recovery", "delay", "segments"},
	testrelease.WithTCP:   {"mixed", "restart", "disk", "recovery", "delay", "segments"},
}

// releasedSeeds has the schedules with a release that failed once. Each program has only one release, so a further
// release does not change their histories.
var releasedSeeds = []struct{ commit, profile, seed string }{
	{testrelease.WithUsers, "recovery", "72001317"}, // a client read its acceptance after its daemon had restarted
	{testrelease.WithSlots, "recovery", "72000203"}, // the judge read a state before the release had applied its queue
	{testrelease.WithSites, "disk", "72000317"},     // the judge denied the release its mark of a kill
}

// TestReleasedDaemons simulates rings in which the older daemons run the protocols of a release, taken from the
// history of the repository. EVENSONG_RELEASED is the number of schedules of each profile, or a range of seeds such
// as 17-17. It also replays releasedSeeds.
func TestReleasedDaemons(t *testing.T) {
	seeds := os.Getenv("EVENSONG_RELEASED")
	if seeds == "" {
		t.Skip("EVENSONG_RELEASED is not set")
	}
	testrelease.Run(t, slices.Sorted(maps.Keys(releasedProfiles)), func(t *testing.T, commit string) {
		testrelease.Mix(t, commit)
		program := testrelease.Build(t, "-overlay", overlayOf(t, commit), "./internal/sim/releaseddriver")
		for _, kept := range releasedSeeds {
			if kept.commit != commit {
				continue
			}
			t.Run("kept-"+kept.seed, func(t *testing.T) {
				out, err := exec.Command(program, kept.profile, kept.seed+"-"+kept.seed).CombinedOutput()
				if err != nil {
					t.Errorf("%s: %v\n%.4000s", kept.profile, err, out)
				}
			})
		}
		var mu sync.Mutex
		proofs := map[string]int{}
		profilesRun := 0
		t.Cleanup(func() {
			isSelection := profilesRun < len(releasedProfiles[commit]) || strings.Contains(seeds, "-")
			for what, count := range proofs {
				if count == 0 && !isSelection {
					t.Errorf("the schedules with released daemons have no %s", what)
				}
			}
		})
		for _, profile := range releasedProfiles[commit] {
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
	})
}

// TestDelaysWithReleasedDaemons runs the tests of leases under changing delays with daemons of 0.4.0, which do not
// measure round trips. EVENSONG_RELEASED chooses their seeds.
func TestDelaysWithReleasedDaemons(t *testing.T) {
	seeds := os.Getenv("EVENSONG_RELEASED")
	if seeds == "" {
		t.Skip("EVENSONG_RELEASED is not set")
	}
	testrelease.Mix(t, testrelease.WithSlots)
	program := testrelease.BuildTest(t, "-overlay", overlayOf(t, testrelease.WithSlots), "./internal/sim")
	for _, name := range []string{"TestLockDelays", "TestLinearDelays", "TestLinearEarly"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd := exec.Command(program, "-test.v", "-test.run", "^"+name+"$")
			// The adapter of the release has global variables, so only one schedule may run at a time.
			cmd.Env = append(cmd.Environ(), "EVENSONG_SEEDS="+seeds, "GOMAXPROCS=1")
			out, err := cmd.CombinedOutput()
			t.Logf("%.4000s", out)
			if err != nil || !strings.Contains(string(out), "--- PASS: "+name) {
				t.Errorf("the test has not passed (%v); repeat a seed here, as with EVENSONG_RELEASED=17-17", err)
			}
		})
	}
}

// copyHooks let the simulator count the snapshots that a released replica gives and takes.
var copyHooks = map[string][]string{
	testrelease.WithEtcd: {
		"func (m *Machine) giveSnapshot(to string, p *message, fx *Effects) {",
		"var Gives func(to string)\n\nfunc (m *Machine) giveSnapshot(to string, p *message, fx *Effects) {\nGives(to)",
		"b := appendTransfer(nil, kindWant,", "Asks(m.cfg.Me, donor)\nb := appendTransfer(nil, kindWant,",
		"// install replaces the log by", "var Asks func(me, donor string)\nvar Installs func(me string)\n\n//",
		"m.install(m.copiedFrom)", "Installs(m.cfg.Me)\nm.install(m.copiedFrom)",
	},
	testrelease.WithUsers: resumingHooks,
	testrelease.WithSlots: resumingHooks,
	testrelease.WithLevel: resumingHooks,
	testrelease.WithSites: resumingHooks,
	testrelease.WithTCP: {
		"func (d *Donor) giveSnapshot(r *request, c *content, fx *Effects) {",
		"var Gives func(to string)\n\n" +
			"func (d *Donor) giveSnapshot(r *request, c *content, fx *Effects) {\nGives(r.sender)",
		"// installDownload continues the", "var Asks func(me, donor string)\nvar Installs func(me string)\n\n//",
		"s := d.snapshot // its entries", "Asks(m.cfg.Me, d.donor)\nInstalls(m.cfg.Me)\ns := d.snapshot //",
	},
}

// resumingHooks are those of 0.3.0 to 0.6.0, which resume copies.
var resumingHooks = []string{
	"func (m *Machine) giveSnapshot(r *request, fx *Effects) {",
	"var Gives func(to string)\n\nfunc (m *Machine) giveSnapshot(r *request, fx *Effects) {\nGives(r.sender)",
	"// install replaces the log by", "var Asks func(me, donor string)\nvar Installs func(me string)\n\n//",
	"m.install(d.snapshot)", "Asks(m.cfg.Me, m.fetching.donor)\nInstalls(m.cfg.Me)\nm.install(d.snapshot)",
}

// overlayOf returns the path of an overlay that adds the packages of a release below internal/released.
func overlayOf(t *testing.T, commit string) string {
	source, build := testrelease.Source(t, commit, "internal"), t.TempDir()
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
	rewrites = append(rewrites, copyHooks[commit]...)
	packages := strings.Fields(`proto/seq proto/packet proto/frame proto/binfmt proto/ring proto/membership proto/path
		proto/order proto/groups proto/access proto/session proto/node proto/data proto/dataserver proto/replica
		proto/datajson proto/persist proto/slots proto/health proto/update proto/rtt proto/btree server/wal
		proto/peers proto/detect proto/admit proto/congestion proto/choice proto/lineage proto/quorum
		proto/disklog`)
	for _, p := range append(packages, "proto/prefetch") {
		rewrites = append(rewrites, `"evensong/internal/`+p+`"`, `"evensong/internal/released/`+path.Base(p)+`"`)
	}
	for _, p := range packages { // older releases lack some
		files, err := filepath.Glob(filepath.Join(source, "internal", p, "*.go"))
		must(err)
		for _, f := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
			add("internal/released/"+path.Base(p)+"/"+filepath.Base(f), f, rewrites...)
		}
	}
	add("internal/released/prefetch/none.go", "testdata/released/prefetch.go.txt")
	add("internal/sim/releasedmachine.go", "testdata/released/machine.go.txt")
	if commit != testrelease.First {
		add("internal/sim/releasedkeeper.go", "testdata/released/keeper.go.txt")
	}
	if slices.Contains(testrelease.Since(testrelease.WithUsers), commit) {
		// This file of the release's tests has the inputs for the keeper's loop.
		add("internal/released/node/inputs.go", filepath.Join(source, "internal/proto/node/data_disk_test.go"), rewrites...)
	}
	add("internal/sim/releasedversion.go", "testdata/released/"+commit[:8]+".go.txt")
	add("internal/sim/releaseddriver/driver.go", "testdata/released/driver.go.txt")
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	must(err)
	must(os.WriteFile(filepath.Join(build, "overlay.json"), overlay, 0o644))
	// The overlay's files count by their text, so Go's build cache has the packages of an earlier run.
	return filepath.Join(build, "overlay.json")
}
