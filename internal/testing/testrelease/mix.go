// SPDX-License-Identifier: Apache-2.0

package testrelease

import (
	"fmt"
	"os"
	"slices"
	"testing"
)

// Mix declares that a test only mixes running daemons or clients of a release with those of this source. With
// EVENSONG_RELEASES=previous, it skips the test unless the release is [Previous]. Call it before any build, and in
// the file of the test, where the nightly lane looks for it.
//
// Tests of a release's stored data or API must not call it, because they always cover all releases.
func Mix(t testing.TB, commit string) {
	t.Helper()
	if len(Mixed(t, []string{commit})) == 0 {
		t.Skipf("EVENSONG_RELEASES=previous leaves out the release %.8s", commit)
	}
}

// Mixed returns the commits that [Mix] does not skip, for a test that mixes several releases at once.
func Mixed(t testing.TB, commits []string) []string {
	t.Helper()
	selected, err := selectMixed(os.Getenv("EVENSONG_RELEASES"), commits)
	must(t, err)
	return selected
}

func selectMixed(setting string, commits []string) ([]string, error) {
	switch setting {
	case "", "all":
		return commits, nil
	case "previous":
		return slices.DeleteFunc(slices.Clone(commits), func(commit string) bool { return commit != Previous }), nil
	}
	return nil, fmt.Errorf("unknown value %q of EVENSONG_RELEASES: use previous or all", setting)
}
