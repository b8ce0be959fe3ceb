// SPDX-License-Identifier: Apache-2.0

package vsync_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testrelease"
	"evensong/internal/testing/testseed"
)

// releasedLibrary is package vsync of a release. Only the test program that TestReleasedReplicas builds has it.
var releasedLibrary library

// Programs of a release and of this source share a group, and keep the rules of 0.6.0. After a rolling upgrade they
// keep the promise. Programs of 0.6.0 alone break it, which shows that its checker works.
func TestReleasedReplicas(t *testing.T) {
	testlong.Test(t, "a release")
	if releasedLibrary == nil {
		testrelease.Run(t, testrelease.Since(testrelease.WithSites), runWithRelease)
		return
	}
	seen := map[string]int{}
	t.Run("mixed", func(t *testing.T) {
		for seed := range testseed.Of(t, 10, 200) {
			inSite(t, seed, seen, upgradeUnderFaults)
		}
		t.Log(seen)
	})
	t.Run("alone", func(t *testing.T) {
		for seed := uint64(1); seed <= 50 && !t.Failed(); seed++ {
			inSite(t, seed, seen, func(s *site) {
				s.releasedOf10, s.promised = 10, true
				s.populate()
				s.disturb(30, true)
			})
		}
	})
}

func upgradeUnderFaults(s *site) {
	s.releasedOf10, s.longest = 1+s.rnd.IntN(9), time.Duration(s.rnd.IntN(2))*time.Second
	s.answerBytes = s.rnd.IntN(2) * (kindAt + 1 + s.rnd.IntN(1000))
	s.populate()
	s.disturb(6, false)
	s.checkNothingLost()
	s.disturb(16, true)
	s.releasedOf10 = 0
	for _, p := range slices.Clone(s.programs) {
		if p.released {
			s.start(p.host)
			s.converge()
			s.kill(p)
		}
	}
	s.converge()
	s.promised = true
	s.disturb(8, true)
	s.restartDuringTransfer()
	s.splitThreeWays()
}

// runWithRelease builds these tests with the released packages below internal/released, so that both versions run in
// one virtual time.
func runWithRelease(t *testing.T, commit string) {
	testrelease.Mix(t, commit)
	packages := []string{"vsync", "internal/proto/flush", "internal/proto/transfer"}
	source := testrelease.Source(t, commit, packages...)
	imports := strings.NewReplacer("/proto/flush\"", "/released/flush\"", "/proto/transfer\"", "/released/transfer\"")
	files := map[string]string{"vsync/library_test.go": "vsync/testdata/released/library.go"}
	for _, pkg := range packages {
		paths, err := filepath.Glob(filepath.Join(source, pkg, "*.go"))
		noError(t, err)
		for _, path := range paths {
			text, err := os.ReadFile(path)
			noError(t, err)
			noError(t, os.WriteFile(path, []byte(imports.Replace(string(text))), 0o600))
			files[filepath.Join("internal/released", filepath.Base(pkg), filepath.Base(path))] = path
		}
	}
	text, err := json.Marshal(map[string]any{"Replace": files})
	noError(t, err)
	overlay := filepath.Join(source, "overlay.json")
	noError(t, os.WriteFile(overlay, text, 0o600))
	program := testrelease.BuildTest(t, "-overlay", overlay, "./vsync")
	out, err := exec.Command(program, "-test.v", "-test.run", "TestReleasedReplicas/mixed").CombinedOutput()
	t.Logf("%s", out)
	noError(t, err)
	if commit != testrelease.WithSites {
		return
	}
	out, _ = exec.Command(program, "-test.run", "TestReleasedReplicas/alone").CombinedOutput()
	if !strings.Contains(string(out), "SURVIVES") {
		t.Errorf("the checker accepts 0.6.0:\n%s", out)
	}
}
