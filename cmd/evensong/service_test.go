// SPDX-License-Identifier: Apache-2.0

package main

import (
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestServiceCrash: the state directory of a service has the traces of all its crashes.
func TestServiceCrash(t *testing.T) {
	const variable = "CRASH_IN_DIRECTORY"
	if dir := os.Getenv(variable); dir != "" {
		newServiceLink().started(dir, slog.Default())
		go panic("planted")
		select {}
	}
	dir := t.TempDir()
	for range 2 {
		cmd := exec.Command(os.Args[0], "-test.run=^TestServiceCrash$")
		cmd.Env = append(os.Environ(), variable+"="+dir, "TMPDIR="+dir)
		cmd.Run()
	}
	if b, err := os.ReadFile(filepath.Join(dir, crashFile)); strings.Count(string(b), "panic: planted") != 2 {
		t.Errorf("the file has %q, %v", b, err)
	}
}
