// SPDX-License-Identifier: Apache-2.0

package interop

import (
	"os/exec"
	"testing"
)

// Command returns a command whose process is killed at the end of the test. On Linux that includes its children, and
// the process also dies with the test program, for example at a timeout.
func Command(t testing.TB, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), name, args...)
	confine(cmd)
	return cmd
}
