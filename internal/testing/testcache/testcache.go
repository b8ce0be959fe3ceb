// SPDX-License-Identifier: Apache-2.0

// Package testcache keeps Go's test cache correct for a test that builds and starts a program. The cache knows only the
// files that the test's own process has opened.
package testcache

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// DependOnSource makes the test's cached result depend on the source of its package, on the source of all imports in
// the workspace, and on the package's testdata. It lists these folders, and the cache records the size and time of each
// entry. The cache ignores folders outside the package's module.
func DependOnSource(t testing.TB) {
	t.Helper()
	const ownFolder = `{{if .Module}}{{if .Module.Main}}{{.Dir}}{{end}}{{end}}`
	list := exec.CommandContext(t.Context(), "go", "list", "-deps", "-test", "-f", ownFolder, ".")
	list.Stderr = t.Output()
	folders, err := list.Output()
	if err != nil {
		t.Fatal("list the imports: ", err)
	}
	for folder := range strings.Lines(string(folders)) {
		_, err = os.ReadDir(strings.TrimSpace(folder))
		if err != nil {
			t.Fatal(err)
		}
	}
	err = filepath.WalkDir("testdata", func(_ string, _ fs.DirEntry, err error) error { return err })
	if err != nil {
		t.Fatal(err)
	}
}
