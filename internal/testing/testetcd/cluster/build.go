// SPDX-License-Identifier: Apache-2.0

package cluster

import (
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"evensong/internal/testing/testmutant"
)

// built is the command of this process. The first call of Binary builds it, and Main removes it.
var built struct {
	sync.Mutex
	dir, path string
}

// Main is the TestMain of a package that starts clusters.
func Main(m *testing.M) {
	dir, err := os.MkdirTemp("", "testetcd")
	if err != nil {
		panic(err)
	}
	built.dir = dir
	code := m.Run()
	os.RemoveAll(dir)
	os.Exit(code)
}

// Binary returns the path of the evensong command: EVENSONG_BINARY, or else a build of the checkout.
func Binary(t testing.TB) string {
	t.Helper()
	if path := os.Getenv("EVENSONG_BINARY"); path != "" {
		return path
	}
	built.Lock()
	defer built.Unlock()
	if built.dir == "" {
		t.Fatal("the package needs a TestMain that calls cluster.Main")
	}
	if built.path == "" {
		built.path = Build(t, built.dir)
	}
	return built.path
}

// Build compiles the evensong command of the checkout into dir, and returns its path. The flags go to "go build".
func Build(t testing.TB, dir string, flags ...string) string {
	t.Helper()
	root, path := checkout(t), filepath.Join(dir, "evensong")
	args := append([]string{"build", "-buildvcs=false", "-ldflags=-s -w", "-o", path}, flags...)
	cmd := exec.Command("go", append(args, "./cmd/evensong")...)
	cmd.Dir, cmd.Env = root, append(os.Environ(), "GOWORK="+filepath.Join(root, "go.work"))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("the command does not build: %v\n%s", err, out)
	}
	return path
}

// RunMutants plants the errors of testdata/mutants in the command, and demands that a test of this program finds each.
func RunMutants(t *testing.T, test string) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	testmutant.RunBuilt(t, test, func(overlay string) (string, []string) {
		return self, []string{"EVENSONG_BINARY=" + Build(t, t.TempDir(), "-overlay", overlay)}
	})
}

// checkout returns the root of the repository that holds the working directory.
func checkout(t testing.TB) string {
	t.Helper()
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "cmd", "evensong", "go.mod")); err == nil {
			return dir
		}
	}
	t.Fatal("run the test inside the checkout, or set EVENSONG_BINARY")
	return ""
}
