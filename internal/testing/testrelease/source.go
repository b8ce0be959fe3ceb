// SPDX-License-Identifier: Apache-2.0

// Package testrelease gives tests the source and the programs of the releases that this source must work with.
package testrelease

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"evensong/internal/testing/testlong"
	"evensong/release/source"
)

// The releases. This source opens the stored data of all of them, and shares a ring only with [Previous].
const (
	First     = "2c9308f97e7f8d5d6be0ca74b9efecc53ca1ae55" // 0.0.1
	WithData  = "9a6e7e613e1d4c12364d403c8b3824ee431a025c" // 0.1.0, the first one with replicated data
	WithEtcd  = "83c4866687cef02c0b61ccb1d94d12d08a132b1f" // 0.2.0, the first one with etcd's API
	WithUsers = "2de819a7056cdfb2c468594cabdd8b172dce5a99" // 0.3.0, the first one with etcd's users
	WithSlots = "5ccaf3e3b74011a80768aae5137c4824a4203227" // 0.4.0, the first one with slots for local reads
	WithLevel = "139d1700a1797424768133f154d131cbe4be87a6" // 0.5.0, the first one with a protocol level
	WithSites = "641cde4271c8f12cb2f52cad40065da132d9060d" // 0.6.0, the first one that adapts to sites
	WithTCP   = "4c7564cf9ea0a025ad2372566fe01f7f439f2ade" // 0.7.0, the first one with TCP between daemons
	WithLarge = "6dbe0fd11026a0b478bbc5f9bd47e750ca27923b" // 0.8.0, the first one with values of 10 MiB
)

// All has the commits of all releases, the oldest first.
var All = []string{First, WithData, WithEtcd, WithUsers, WithSlots, WithLevel, WithSites, WithTCP, WithLarge}

// Previous is the newest release, which precedes this source.
var Previous = All[len(All)-1]

// Since returns the commits of a release and of all later ones.
func Since(commit string) []string { return All[slices.Index(All, commit):] }

// Run runs a subtest for each release, and names it after the commit.
func Run(t *testing.T, commits []string, test func(t *testing.T, commit string)) {
	t.Helper()
	for _, commit := range commits {
		t.Run(commit[:8], func(t *testing.T) { test(t, commit) })
	}
}

// Source returns a temporary directory with a release's files, or only those below the given paths. It takes them
// from the history of the repository. Without that history it skips the test, or fails it if EVENSONG_LONG is set.
func Source(t testing.TB, commit string, paths ...string) string {
	t.Helper()
	dir := t.TempDir()
	testlong.Need(t, "the source of a release", export(commit, dir, paths))
	return dir
}

func export(commit, dir string, paths []string) error {
	root, err := exec.Command("git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		return fmt.Errorf("there is no repository here: %w", err)
	}
	return source.Export(strings.TrimSpace(string(root)), commit, dir, paths...)
}
