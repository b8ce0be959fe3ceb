// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"evensong/internal/cli"
	"evensong/internal/cli/monitor"
	"evensong/internal/testing/testtext"
)

// evensong runs the program with arguments and returns its exit status and output.
func evensong(args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	code = run(append([]string{"evensong"}, args...), strings.NewReader(""), &out, &errs)
	return code, out.String(), errs.String()
}

// serveAdmin answers at an admin socket until the test ends.
func serveAdmin(t *testing.T, socket string, handle http.HandlerFunc) {
	t.Helper()
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	s := &httptest.Server{Listener: l, Config: &http.Server{Handler: handle, ReadHeaderTimeout: time.Minute}}
	s.Start()
	t.Cleanup(s.Close)
}

// withSubcommands returns a command and all commands below it.
func withSubcommands(cmd *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{cmd}
	for _, sub := range cmd.Commands() {
		all = append(all, withSubcommands(sub)...)
	}
	return all
}

// TestAdminUsage: exit status and error text of mistakes that need no daemon.
func TestAdminUsage(t *testing.T) {
	dir := t.TempDir()
	for _, row := range []struct {
		args string
		code int
		want string
	}{
		{"status", cli.ExitFailure, "no admin socket in " + dir},
		{"status -o yaml", cli.ExitUsage, `-o "yaml": use table or json`},
		{"status --timeout 0s", cli.ExitUsage, "--timeout 0s"},
		{"members --admin x", cli.ExitUsage, `"x" is not a daemon`},
		{"groups a b", cli.ExitUsage, `at most 1 argument, but got 2; remove "b"; usage: evensong groups [NAME]`},
		{"set window", cli.ExitUsage, `"window" is not NAME=VALUE`},
		{"set window=0", cli.ExitUsage, "use a positive number"},
		{"set windw=5", cli.ExitUsage, "use window, personal-window"},
		{"drain", cli.ExitFailure, "no admin socket"},
		{"monitor partition a,,b", cli.ExitUsage, "as in a,b/c"},
		{"monitor flow --window -1", cli.ExitUsage, "use a positive number"},
		{"monitor close x", cli.ExitUsage, "is not a session ID"},
		{"completion tcsh", cli.ExitUsage, "use bash, zsh, fish or powershell"},
	} {
		args := strings.Fields(row.args)
		if args[0] != "completion" {
			args = append(args, "--runtime-dir", dir)
		}
		code, _, stderr := evensong(args...)
		if code != row.code || !strings.Contains(stderr, row.want) {
			t.Errorf("evensong %s: %d %q; want %d %q", row.args, code, stderr, row.code, row.want)
		}
	}
}

func TestCompletion(t *testing.T) {
	for _, shell := range shells {
		code, out, stderr := evensong("completion", shell)
		if code != 0 || !strings.Contains(out, "evensong") || stderr != "" {
			t.Errorf("completion %s: %d, %d bytes, %s", shell, code, len(out), stderr)
		}
	}
	// One socket of alpha is in use, the other is left from a dead daemon. Gamma's has no daemon, and two daemons are
	// called beta.
	dir := t.TempDir()
	for _, name := range []string{"alpha-1.admin", "gamma-1.admin"} {
		testtext.WriteFile(t, filepath.Join(dir, name), "")
	}
	for _, name := range []string{"alpha-2.admin", "beta-1.admin", "beta-2.admin"} {
		serveAdmin(t, filepath.Join(dir, name), http.NotFound)
	}
	// The requests of the shells' completion scripts.
	for args, want := range map[string]string{
		"status --runtime-dir " + dir + " --admin ": "alpha\n" + filepath.Join(dir, "beta-1.admin") + "\n" + filepath.Join(dir, "beta-2.admin") + "\n:4\n",
		"status -o ":         "table\njson\n",
		"set ":               "window=\n",
		"set log-level=":     "log-level=debug\n",
		"monitor ":           "partition\t",
		"completion ":        "bash\nzsh\nfish\npowershell\n",
		"groups " + dir:      ":4\n", // no daemon answers: nothing, and no files
		"drain --deadline ":  "30s\n",
		"monitor partition ": ":",
	} {
		_, out, _ := evensong(append([]string{"__complete"}, strings.Split(args, " ")...)...)
		if !strings.Contains(out, want) {
			t.Errorf("completion of %q: %q, want %q", args, out, want)
		}
	}
}

func TestParseSpmonitor(t *testing.T) {
	t.Setenv("XDG_RUNTIME_DIR", t.TempDir()) // without the sockets of daemons that run on this machine
	conf := testtext.TempFile(t, "spread.conf", "Spread_Segment unicast { a 127.0.0.1 }\nRuntimeDir = /run/here\n")
	for _, row := range []struct {
		args string
		want string // part of the error
		name string
		dir  string
		wait time.Duration
	}{
		{"", "", "", "", 0},
		{"-p 6543 -n a -t 3 -c " + conf, "", "a", "/run/here", 3 * time.Second},
		{"-n", "-n needs a value", "", "", 0},
		{"-x", `unknown argument "-x"`, "", "", 0},
		{"-t 0", "seconds from 1", "", "", 0},
		{"-t x", "seconds from 1", "", "", 0},
		{"-p 70000", "port from 0", "", "", 0},
		{"-c " + conf + "x", "-c " + conf + "x", "", "", 0},
	} {
		var r monitor.Reach
		var o monitor.MenuOptions
		_, err := parseSpmonitor(strings.Fields(row.args), &r, &o)
		if (err != nil) != (row.want != "") || err != nil && !strings.Contains(err.Error(), row.want) {
			t.Errorf("%q: %v, want %q", row.args, err, row.want)
			continue
		}
		if err == nil && (strings.Join(r.Admin, " ") != row.name || r.Dir != row.dir || o.Interval != row.wait) {
			t.Errorf("%q: %+v %+v", row.args, r, o)
		}
	}
	var out, errs bytes.Buffer
	if code := run([]string{"/usr/bin/spmonitor", "-z"}, strings.NewReader(""), &out, &errs); code != cli.ExitUsage || !strings.Contains(errs.String(), "usage: spmonitor") {
		t.Errorf("spmonitor -z: %d %s", code, errs.String())
	}
	t.Setenv(envAdmin, "from-env")
	for _, args := range []string{"", "-n flag"} {
		want := "from-env"
		if args != "" {
			want = "flag"
		}
		out.Reset()
		// The menu continues after a mistake; its answer shows the daemon that it looked for.
		run(append([]string{"spmonitor", "-c", conf}, strings.Fields(args)...), strings.NewReader("0\n9\n"), &out, &errs)
		if !strings.Contains(out.String(), `"`+want+`" is not a daemon`) {
			t.Errorf("spmonitor %s with %s: %s", args, envAdmin, out.String())
		}
	}
	t.Setenv(envAdmin, "")
	if code := run([]string{"spmonitor", "-c", conf}, strings.NewReader("9\n"), &out, &errs); code != 0 || !strings.Contains(out.String(), "r  reload") {
		t.Errorf("spmonitor: %d %s %s", code, out.String(), errs.String())
	}
}

// TestSpmonitorFindsFile: without -c, spmonitor looks for sockets in the directory of the daemons' file, unless they
// are in the default one.
func TestSpmonitorFindsFile(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("XDG_RUNTIME_DIR", dir)
	t.Setenv(envAdmin, "gone")
	t.Setenv(envRuntimeDir, "")
	testtext.WriteFile(t, "spread.conf", "Spread_Segment 127.0.0.255 { a 127.0.0.1 }\nRuntimeDir = /run/here\n")
	asked := func() string {
		var out, errs bytes.Buffer
		run([]string{"spmonitor"}, strings.NewReader("0\n9\n"), &out, &errs)
		return out.String() + errs.String()
	}
	if s := asked(); !strings.Contains(s, "/run/here") {
		t.Error(s)
	}
	if err := errors.Join(os.Mkdir("evensong", 0o700), os.WriteFile("evensong/a-4803.admin", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if s := asked(); strings.Contains(s, "/run/here") {
		t.Error(s)
	}
}
