// SPDX-License-Identifier: Apache-2.0

//go:build unix

package python_test

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"evensong/internal/testing/interop"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testrelease"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// TestStaysWithItsData: spaces in Go and Python follow their data through all changes of a cluster, and never reach
// other data at the same address. Neither cluster has a name at first.
func TestStaysWithItsData(t *testing.T) {
	testlong.Test(t, "two releases of the daemon, and Python processes")
	present, previous := testrelease.Build(t, "./cmd/evensong"), testrelease.Program(t, testrelease.Previous, testrelease.Daemon)
	c := testcluster.New(t, present, "a")
	d := c.Daemons[0]
	address, base := "unix:"+d.Socket, d.Args
	run := func(args ...string) (string, error) {
		out, err := c.Command(args...).CombinedOutput()
		return string(out), err
	}
	until := func(args ...string) {
		t.Helper()
		testwait.Until(t, func() bool { _, err := run(args...); return err == nil }, "the success of", args)
	}
	// restart replaces the daemon. Later flags override earlier ones.
	restart := func(program string, flags ...string) {
		d.Kill()
		d.Args = slices.Concat([]string{program}, base[1:], []string{"--bind", d.Addr, "--listen", d.Addr, "--data-voters", "a"}, flags)
		d.Start()
		until("kv", "list", "-s", address)
	}
	restart(previous)
	programs := map[string]func(string) string{
		"Go": goProgram(t, address), "threads": pythonProgram(t, "threads", address), "tasks": pythonProgram(t, "tasks", address),
	}
	want := func(step, outcome string) {
		t.Helper()
		for name, call := range programs {
			if got := call(outcome); got != outcome {
				t.Fatalf("%s, after %s: %q, want %q", name, step, got, outcome)
			}
		}
	}
	want("the start", "done")
	for _, program := range []string{previous, present} {
		restart(program, "--state-dir", t.TempDir())
		want("another bootstrap", "other data")
		if out, err := run("data", "spaces", "-o", "json", "-s", address); err != nil || strings.TrimSpace(out) != "[]" {
			t.Fatalf("the other data has changed: %s, %v", out, err)
		}
		restart(program)
		want("the return of the data", "done")
	}
	restart(previous)
	want("a rollback", "done")
	restart(present, "--cluster", "shop")
	want("a new name", "done")
	until("data", "export", "--all", "-f", "backup", "-s", address)
	until("data", "import", "--exact", "backup", "-s", address)
	want("an import", "done")

	// A renamed voter needs a recovery. The programs cannot connect meanwhile, and so miss it.
	recoverAs := func(name string, choice ...string) {
		d.Kill()
		d.Args = slices.Concat(base, []string{"--bind", d.Addr, "--listen", fmt.Sprint("127.0.0.1:", d.Port+2),
			"--unix-socket", d.Socket + "2", "--name", name, "--data-voters", name})
		d.Start()
		until(append([]string{"data", "recover", "--yes", "--admin", d.Admin}, choice...)...)
		until("kv", "put", "m/recovered", "1", "-s", address+"2")
		restart(present, "--name", name, "--data-voters", name)
	}
	recoverAs("b", "--from", "b")
	want("a recovery", "done")
	recoverAs("c", "--empty")
	want("a recovery without data", "other data")
}

// goProgram opens a space, and returns a function that gives the outcome of an update.
func goProgram(t *testing.T, address string) func(string) string {
	s, err := replicated.Open(t.Context(), address, "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return func(string) string {
		_, err := s.Counter("n").Add(t.Context(), 1)
		if errors.Is(err, replicated.ErrStopped) { // the space has just learned of the recovery
			_, err = s.Counter("n").Add(t.Context(), 1)
		}
		switch {
		case err == nil:
			return "done"
		case errors.Is(err, replicated.ErrOtherData):
			return "other data"
		}
		return err.Error()
	}
}

// pythonProgram is goProgram for testdata/stays.py.
func pythonProgram(t *testing.T, kind, address string) func(string) string {
	cmd := python(t, "-W", "ignore", "-m", "testdata.stays", kind, address)
	cmd.Stderr, cmd.Cancel = os.Stderr, nil // the end of its input ends the program
	in, out := interop.Start(t, cmd)
	t.Cleanup(func() {
		in.Close()
		if err := cmd.Wait(); err != nil {
			t.Error(kind, err)
		}
	})
	lines := bufio.NewScanner(out)
	return func(expected string) string {
		fmt.Fprintln(in, expected)
		lines.Scan()
		return lines.Text()
	}
}
