// SPDX-License-Identifier: Apache-2.0

package c_test

import (
	"net"
	"os/exec"
	"path/filepath"
	"testing"

	"evensong/internal/testing/interop"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testrelease"
)

// TestTogether has C and Go members in the same groups.
func TestTogether(t *testing.T) {
	testlong.Test(t, "the C compiler, and two clusters")
	together(t, build(t), true)
}

// TestTogetherWithRelease has members with the library of the previous release.
func TestTogetherWithRelease(t *testing.T) {
	testlong.Test(t, "a release from the history")
	needs(t, "make", "cc")
	source := testrelease.Source(t, testrelease.Previous, "clients/c")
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
		return interop.Command(t, member, args...)
	})
}
