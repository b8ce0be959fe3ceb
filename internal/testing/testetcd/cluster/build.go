// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"os"
	"testing"

	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testmutant"
)

// Main is the TestMain of a package that starts clusters.
func Main(m *testing.M) { os.Exit(testcluster.Main(m.Run)) }

// RunMutants plants the errors of testdata/mutants in the command, and demands that a test of this program finds each.
func RunMutants(t *testing.T, test string) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	testmutant.RunBuilt(t, test, func(overlay string) (string, []string) {
		flags := []string{"-buildvcs=false", "-ldflags=-s -w", "-overlay", overlay}
		program, err := testcluster.BuildCheckout(t.Context(), t.TempDir(), flags...)
		if err != nil {
			t.Fatal(err)
		}
		return self, []string{testcluster.ProgramVariable + "=" + program}
	})
}
