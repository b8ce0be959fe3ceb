// SPDX-License-Identifier: Apache-2.0

package repolint

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"evensong/internal/testing/testlong"
)

// An import of a public package changes nothing in the process. The registries of expvar and Prometheus would show as
// the route /debug/vars. The documented routes of etcdapi also prove that the program finds routes.
func TestImportChangesNothing(t *testing.T) {
	testlong.Test(t, "three built programs")
	repo := repository(t)
	var public []string
	for _, p := range repo.packages() {
		isLibrary := len(p.code) > 0 && p.code[0].syntax.Name.Name != "main"
		if isLibrary && p.dir != "etcdapi" && !strings.Contains(p.dir, "internal/") {
			public = append(public, repo.module+"/"+p.dir)
		}
	}
	if !slices.Contains(public, repo.module+"/daemon") {
		t.Fatal("daemon is not among the public packages: ", public)
	}
	plain := processAfter(t, nil)
	for _, row := range []struct{ imports, want []string }{
		{public, nil},
		{[]string{repo.module + "/etcdapi"}, []string{"route /debug/events", "route /debug/requests"}},
	} {
		got := slices.DeleteFunc(processAfter(t, row.imports), func(f string) bool { return slices.Contains(plain, f) })
		if !slices.Equal(got, row.want) {
			t.Errorf("an import of %v has the effects %q, want %q", row.imports, got, row.want)
		}
	}
}

// processAfter runs testdata/process with further imports, and returns its sorted facts.
func processAfter(t *testing.T, imports []string) []string {
	dir := t.TempDir()
	extra := filepath.Join(dir, "imports.go")
	err := os.CopyFS(dir, os.DirFS("testdata/process"))
	if err == nil {
		err = os.WriteFile(extra, []byte(goFile("main", imports...)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "go", "run", filepath.Join(dir, "main.go"), extra)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	return slices.Compact(slices.Sorted(strings.SplitSeq(string(out), "\n")))
}
