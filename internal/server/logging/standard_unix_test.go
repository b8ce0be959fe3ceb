// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package logging

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"evensong/internal/server/config"
)

// TestStandardOutput: a log can name the standard output by its path, even where the system cannot open that path.
func TestStandardOutput(t *testing.T) {
	if os.Getenv("EVENSONG_TEST_STDOUT") != "" {
		for range 2 {
			l, err := Open(config.Log{File: "/dev/stdout"}, "tower", io.Discard)
			if err != nil {
				t.Fatal(err)
			}
			l.Logger().Info("ready")
			if err := errors.Join(l.Reopen(), l.Close()); err != nil {
				t.Fatal(err)
			}
		}
		return
	}
	// A socket, such as systemd's, cannot be opened by its path.
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	ours, its := os.NewFile(uintptr(fds[0]), "ours"), os.NewFile(uintptr(fds[1]), "its")
	defer ours.Close()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self, "-test.run", "^TestStandardOutput$")
	cmd.Env, cmd.Stdout = append(os.Environ(), "EVENSONG_TEST_STDOUT=1"), its
	err = cmd.Run()
	its.Close()
	out, _ := io.ReadAll(ours)
	if n := strings.Count(string(out), `"msg":"ready"`); err != nil || n != 2 {
		t.Errorf("%d lines of 2, %v: %s", n, err, out)
	}
}
