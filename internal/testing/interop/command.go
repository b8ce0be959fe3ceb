// SPDX-License-Identifier: Apache-2.0

package interop

import (
	"errors"
	"io"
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

// Pipes returns the standard input and output of a command that has not started.
func Pipes(t testing.TB, cmd *exec.Cmd) (io.WriteCloser, io.Reader) {
	t.Helper()
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		t.Fatal(err)
	}
	return in, out
}

// Start starts a command, and returns its standard input and output.
func Start(t testing.TB, cmd *exec.Cmd) (io.WriteCloser, io.Reader) {
	t.Helper()
	in, out := Pipes(t, cmd)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return in, out
}
