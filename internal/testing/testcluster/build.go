// SPDX-License-Identifier: Apache-2.0

package testcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

// ProgramVariable names a program to test in place of a build of the checkout.
const ProgramVariable = "EVENSONG_E2E_BIN"

// BuildDir is a directory for built programs. It exists while [Main] runs.
var BuildDir string

// Main calls run, which is usually m.Run, and returns its exit status. A package that uses [Program] calls it in
// TestMain. It also removes the programs of killed runs.
func Main(run func() int) int {
	const suffix = "-bin-"
	others, _ := filepath.Glob(filepath.Join(os.TempDir(), prefix+"*"+suffix+"*")) // the pattern is valid
	for _, dir := range others {
		if abandoned(filepath.Base(dir)) {
			os.RemoveAll(dir)
		}
	}
	var err error
	BuildDir, err = os.MkdirTemp("", NewName()+suffix)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(BuildDir)
	return run()
}

// Program returns the path of the evensong program under test. The first call builds it.
var Program = sync.OnceValues(func() (string, error) {
	path := os.Getenv(ProgramVariable)
	if path != "" {
		return path, nil
	}
	if BuildDir == "" {
		return "", errors.New("the package needs a TestMain that calls testcluster.Main")
	}
	return BuildCheckout(context.Background(), BuildDir)
})

// MustProgram is [Program] for a test.
func MustProgram(t testing.TB) string {
	t.Helper()
	path, err := Program()
	check(t, err)
	return path
}

// BuildCheckout compiles the evensong program of [Checkout] into dir, and returns its path. The flags go to "go build".
func BuildCheckout(ctx context.Context, dir string, flags ...string) (string, error) {
	root, err := Checkout()
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "evensong")
	return path, Build(ctx, root, path, append(flags, "./cmd/evensong")...)
}

// Build runs "go build" with args in the directory source, and writes the program to path. Like a release, the program
// has no cgo. The workspace of source selects the versions of modules.
func Build(ctx context.Context, source, path string, args ...string) error {
	cmd := exec.CommandContext(ctx, "go", append([]string{"build", "-o", path}, args...)...)
	cmd.Dir = source
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0", "GOWORK=")
	return Finish(cmd)
}

// Checkout returns the root of the repository that holds the working directory.
func Checkout() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		_, err := os.Stat(filepath.Join(dir, "cmd", "evensong", "go.mod"))
		if err == nil {
			return dir, nil
		}
	}
	return "", errors.New("find the source of evensong: the working directory is outside a checkout")
}
