// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"evensong/daemon"
	"evensong/internal/cli"
	"evensong/internal/cli/monitor"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testtext"
)

// An export that succeeds can be imported, wherever its output went. Each of these exports has notes and a summary.
func TestExportOutputs(t *testing.T) {
	address := startDaemon(t)
	wantRun(t, 0, "", "kv", "put", "prices/tea", "4,50\u00a0EUR", "-s", address)
	wantRun(t, 0, "", "kv", "put", "--space", "other", "texts/odd", "\u009b2J", "-s", address)
	const export = "evensong data export --space main"
	for line, succeeds := range map[string]bool{
		export + " -f out":                                   true,
		export + " -f out >out":                              true,
		export + " >out 2>&1":                                true,
		export + " >>out":                                    true,
		export + " -f /dev/stdout 2>&1 | cat >out":           true,
		export + " -f /dev/stdout >>out":                     true,
		export + " -f /dev/stderr 2>out":                     true,
		export + " -f /dev/fd/3 3>out":                       true,
		export + " -f /dev/fd/3 3>&1 2>&1 | cat >out":        true,
		"echo old >out; " + export + " >>out":                false,
		"echo old >out; " + export + " -f /dev/stdout >>out": false,
		"echo old >out; " + export + " -f /dev/fd/3 3>>out":  false,
	} {
		cmd := exec.Command("sh", "-c", line)
		cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), envServer+"="+address)
		said, err := cmd.CombinedOutput()
		file := filepath.Join(cmd.Dir, "out")
		content, _ := os.ReadFile(file)
		if (err == nil) != succeeds || (!succeeds && string(content) != "old\n") {
			t.Errorf("%s: %v: %s\nthe file has: %s", line, err, said, content)
		} else if succeeds {
			wantRun(t, 0, "1 entry did not differ", "data", "import", file, "-s", address)
		}
	}
	for space, succeeds := range map[string]bool{"main": true, "other": false} {
		keyboard, terminal := openTerminal(t, 80)
		cmd := exec.Command("evensong", "data", "export", "--space", space, "-s", address)
		cmd.Stdout, cmd.Stderr = terminal, terminal
		err := cmd.Run()
		terminal.Close()
		shown, _ := io.ReadAll(keyboard) // it ends with an error after the last byte
		if (err == nil) != succeeds || strings.Contains(string(shown), "\u009b") {
			t.Errorf("%s on a terminal: %v: %q", space, err, shown)
		} else if succeeds {
			file := testtext.TempFile(t, "out", string(shown))
			wantRun(t, 0, "1 entry did not differ", "data", "import", file, "-s", address)
		}
	}
}

// A command of "evensong data" uses the default address only if the user cannot mean another daemon.
func TestCheckDefaultDaemon(t *testing.T) {
	dir := testcluster.ShortDir(t)
	t.Setenv("XDG_RUNTIME_DIR", dir)
	dir = filepath.Join(dir, "evensong")
	want := func(named, port, text string) {
		t.Helper()
		err := monitor.Reach{Dir: named}.CheckDefault(t.Context(), port)
		if !strings.Contains(fmt.Sprint(err), text) || (err != nil && exitCode(err) != cli.ExitUsage) {
			t.Errorf("directory %q, port %s: %v, want %q", named, port, err, text)
		}
	}
	want("", "1", "<nil>")
	want(dir, "1", "has no socket there")
	d := testdaemon.OnSockets(t).Start(daemon.Config{Voters: []string{"d"}, AdminSocket: true, RuntimeDir: dir})
	want("", "1", "several daemons run on this machine; choose one: -s 1, or -s unix:"+dir)
	_, port, _ := net.SplitHostPort(d.ListenAddrs()[0].String())
	want("", port, "<nil>") // the embedded daemon is the default one

	// Without its socket for clients, the daemon passes for a separate one.
	sockets, _ := filepath.Glob(filepath.Join(dir, "*.client"))
	if len(sockets) != 1 || os.Remove(sockets[0]) != nil {
		t.Fatal("sockets:", sockets)
	}
	want(dir, port, "<nil>")
	want(dir, "1", "has no socket there")
	want("", "1", "<nil>")
}
