// SPDX-License-Identifier: Apache-2.0

package c_test

import (
	"net"
	"os/exec"
	"path/filepath"
	"testing"

	"evensong/internal/testing/interop"
	"evensong/internal/testing/testrelease"
)

// TestTogether has C and Go members in the same groups.
func TestTogether(t *testing.T) { together(t, build(t), all) }

// TestTogetherWithRelease has members with the library of the newest release. 0.1.0 has the same, and 0.0.1 has none.
func TestTogetherWithRelease(t *testing.T) {
	needs(t, "make", "cc")
	if !all {
		t.Skip("set EVENSONG_C=all")
	}
	source := t.TempDir()
	err := testrelease.Source(testrelease.WithEtcd, source, "clients/c")
	if err != nil {
		t.Skip("the source of the release is missing: ", err)
	}
	dir := filepath.Join(source, "clients", "c")
	command(t, dir, nil, "make", "CFLAGS=-O0", "build/libevensong.a")
	together(t, dir, false)
}

func together(t *testing.T, dir string, all bool) {
	member := compile(t, dir, []string{"test/member.c"}, filepath.Join(dir, "build", "libevensong.a"))
	interop.Run(t, all, func(args ...string) *exec.Cmd {
		host, port, err := net.SplitHostPort(args[0])
		if err != nil {
			t.Fatal(err)
		}
		args[0] = port + "@" + host
		return exec.CommandContext(t.Context(), member, args...)
	})
}
