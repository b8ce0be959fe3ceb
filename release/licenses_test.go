// SPDX-License-Identifier: Apache-2.0

package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"evensong/internal/testing/testlong"
)

func TestLicensesOfTheProgram(t *testing.T) {
	testlong.Test(t, "many runs of the go command")
	packages, err := linked("..")
	if err != nil {
		t.Fatal(err)
	}
	text, err := licenses(packages)
	if err != nil {
		t.Fatal(err)
	}
	for part, want := range map[string]bool{
		"== Go\n\nCopyright 2009 The Go Authors":   true,
		"== github.com/spf13/cobra v":              true,
		"== google.golang.org/grpc v":              true,
		"== go.etcd.io/etcd/api/v3 v":              true,
		"== github.com/inconshreveable/mousetrap ": true,  // only on Windows
		"== go.uber.org/goleak":                    false, // only in tests
		"== evensong":                              false,
		packages[0].Root:                           false, // the same bytes on each machine
	} {
		if strings.Contains(string(text), part) != want {
			t.Errorf("%s has %q: %v, want %v", thirdParty, part, !want, want)
		}
	}
}

func TestLicenseFiles(t *testing.T) {
	dir := fill(t, t.TempDir(), folder{
		"LICENSE": "above\n", "a/LICENSE.txt": "module\n", "a/NOTICE": "notice\n", "a/used/COPYING": "package\n",
		"a/used/license.go": "code\n", "a/unused/LICENSE": "unused\n", "b/used/b.go": "",
	})
	of := func(module string) (string, error) {
		p := linkedPackage{Dir: filepath.Join(dir, module, "used"), Root: filepath.Join(dir, module)}
		if err := json.Unmarshal([]byte(`{"Path": "`+module+`", "Version": "v1"}`), &p.Module); err != nil {
			t.Fatal(err)
		}
		text, err := licenses([]linkedPackage{p, p})
		return strings.Join(strings.Fields(string(text)), " "), err
	}
	if got, err := of("a"); !strings.HasSuffix(got, "= a v1 package -------- module -------- notice") {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := of("b"); err == nil || !strings.Contains(err.Error(), "b v1 has no license") {
		t.Errorf("a module without a license: %v", err)
	}
}
