// SPDX-License-Identifier: Apache-2.0

package c_test

import (
	"net"
	"os/exec"
	"path/filepath"
	"testing"

	"evensong/internal/testing/interop"
)

// TestTogether has C and Go members in the same groups.
func TestTogether(t *testing.T) {
	dir := build(t)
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
