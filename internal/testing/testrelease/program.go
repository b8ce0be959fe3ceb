// SPDX-License-Identifier: Apache-2.0

package testrelease

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"evensong/internal/testing/testcluster"
)

// Daemon makes [Program] return the release's own program, evensong.
const Daemon = ""

// Program returns the path of a program that is built with the source of a release. main is [Daemon], or the directory
// of a test's own package main, such as "testdata/lone". A missing history has the same effect as in [Source].
//
// The programs stay in the folder "evensong" of the user's cache. Delete it when no test runs, to free its space.
func Program(t testing.TB, commit, main string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	must(t, err)
	cache = filepath.Join(cache, "evensong", "releases")
	return cached(t, cache, entry(t, commit, main), func(output string) {
		source := Source(t, commit)
		pkg := "./cmd/evensong"
		if main != Daemon {
			pkg = "./added"
			must(t, os.CopyFS(filepath.Join(source, pkg), os.DirFS(main)))
		}
		build(t, source, "build", output, pkg)
	})
}

// Build builds a program of this source with the settings of [Program], and returns its temporary path. The arguments
// go to "go build", which runs in the root of the checkout.
func Build(t testing.TB, args ...string) string {
	t.Helper()
	return buildHere(t, "build", args)
}

// BuildTest is [Build] for the tests of a package.
func BuildTest(t testing.TB, args ...string) string {
	t.Helper()
	return buildHere(t, "test", append([]string{"-c", "-vet=off"}, args...))
}

func buildHere(t testing.TB, command string, args []string) string {
	t.Helper()
	root, err := testcluster.Checkout()
	must(t, err)
	path := filepath.Join(t.TempDir(), executable("program"))
	build(t, root, command, path, args...)
	return path
}

// entry returns the path of a program within the cache. It names all inputs of the build.
func entry(t testing.TB, commit, main string) string {
	t.Helper()
	digest := sha256.New()
	fmt.Fprintln(digest, commit, runtime.Version(), settings)
	name := "evensong"
	if main != Daemon {
		name = filepath.Base(main)
		added := os.DirFS(main)
		must(t, fs.WalkDir(added, ".", func(path string, file fs.DirEntry, err error) error {
			if err != nil || file.IsDir() {
				return err
			}
			text, err := fs.ReadFile(added, path)
			fmt.Fprintf(digest, "%q %q\n", path, text)
			return err
		}))
	}
	return filepath.Join(fmt.Sprintf("%.8s-%.8x", commit, digest.Sum(nil)), executable(name))
}

func executable(name string) string {
	if runtime.GOOS == "windows" {
		return name + ".exe"
	}
	return name
}

// cached returns the path of an entry, and lets write make that file if it is missing. The entry appears only when it
// is complete. All builds share one lock, because concurrent builds would each compile their common packages.
func cached(t testing.TB, cache, entry string, write func(output string)) string {
	t.Helper()
	path := filepath.Join(cache, entry)
	if exists(path) {
		return path
	}
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	file, err := os.OpenFile(filepath.Join(cache, "lock"), os.O_RDWR|os.O_CREATE, 0o644)
	must(t, err)
	defer file.Close()
	must(t, lock(file))
	if exists(path) {
		return path
	}
	// The linker of a killed build may still write, so each build has a directory of its own.
	unfinished := filepath.Join(cache, "unfinished")
	_ = os.RemoveAll(unfinished) // leftover files only waste space
	must(t, os.MkdirAll(unfinished, 0o755))
	dir, err := os.MkdirTemp(unfinished, "")
	must(t, err)
	output := filepath.Join(dir, filepath.Base(path))
	write(output)
	must(t, os.Rename(output, path))
	return path
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// settings replace those of the caller, such as the race detector. With them, packages with the same text share Go's
// build cache across directories, and with the builds of CI.
var settings = []string{
	"CGO_ENABLED=0", "GOFLAGS=-trimpath -buildvcs=false -ldflags=-w", "GOOS=" + runtime.GOOS, "GOARCH=" + runtime.GOARCH,
	"GOGC=400", // the compiler is faster with more memory
}

// build runs "go build" or "go test" in the root of a source tree.
func build(t testing.TB, source, command, output string, args ...string) {
	t.Helper()
	workspace := filepath.Join(source, "go.work")
	if !exists(workspace) {
		workspace = "off"
	}
	cmd := exec.CommandContext(t.Context(), "go", append([]string{command, "-o", output}, args...)...)
	cmd.Dir = source
	cmd.Env = append(append(cmd.Environ(), settings...), "GOWORK="+workspace)
	must(t, testcluster.Finish(cmd))
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
