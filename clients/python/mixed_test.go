// SPDX-License-Identifier: Apache-2.0

package python_test

import (
	"bufio"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"evensong/internal/testing/interop"
	"evensong/internal/testing/testrelease"
)

// TestMixed runs mixed.py: this client takes turns with the client of 0.1.0, and uses a daemon of 0.1.0.
func TestMixed(t *testing.T) {
	interpreter(t)
	source := t.TempDir()
	if err := testrelease.Source(testrelease.WithData, source); err != nil {
		t.Skip("the source of the release is missing: ", err)
	}
	if err := errors.Join(
		os.Rename(filepath.Join(source, "clients/python/evensong.py"), filepath.Join(source, "released.py")),
		os.CopyFS(filepath.Join(source, "lone"), os.DirFS("testdata/lone")),
	); err != nil {
		t.Fatal(err)
	}
	_, addrs := interop.Cluster(t, 1)
	for class, address := range map[string]string{"TestOldClient": addrs[0], "TestOldDaemon": startLone(t, source)} {
		cmd := python(t, "-m", "unittest", "-v", "mixed."+class)
		cmd.Env = append(os.Environ(), "EVENSONG_DAEMONS="+address, "PYTHONPATH="+source)
		out, err := cmd.CombinedOutput()
		if err != nil || strings.Contains(string(out), "skipped") {
			t.Errorf("%s: %v\n%s", class, err, out)
		}
	}
}

// startLone builds the command lone in a source tree, starts it, and returns the address of its daemon.
func startLone(t *testing.T, source string) string {
	t.Helper()
	program := filepath.Join(t.TempDir(), "lone.exe")
	command(t, "go", "build", "-C", source, "-o", program, "./lone")
	cmd := exec.CommandContext(t.Context(), program)
	if _, err := cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test kills it
	address, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal("the daemon of the release has not started: ", err)
	}
	return strings.TrimSpace(address)
}
