// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"evensong/client"
	"evensong/daemon"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testwait"
)

// TestMain makes scripts able to run this program as a separate process, under each of its names.
func TestMain(m *testing.M) {
	programs := map[string]func(){}
	for _, name := range []string{"evensong", "spread", "spmonitor", "spuser", "sptuser", "spflooder", "flush_user"} {
		programs[name] = main
	}
	testscript.Main(alone{m}, programs)
}

// alone runs the tests without the daemons of this machine: a command without an address finds none.
type alone struct{ *testing.M }

func (m alone) Run() int {
	dir, err := os.MkdirTemp(testcluster.ShortBase(), "evensong")
	if err == nil {
		defer os.RemoveAll(dir)
		err = errors.Join(os.Setenv("XDG_RUNTIME_DIR", dir), os.Setenv(envServer, "unix:"+filepath.Join(dir, "none")))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return m.M.Run()
}

// TestScripts runs testdata/script: commands as a user would type them, against a daemon of the script's own that
// EVENSONG_SERVER names. Its name is "d". Datagrams to the port SINK of 127.0.0.1 have no effect.
func TestScripts(t *testing.T) {
	t.Parallel() // the scripts start after the serial tests, and so must their time
	testscript.Run(t, testscript.Params{
		Dir:                 "testdata/script",
		Deadline:            time.Now().Add(5 * time.Minute), // the default is the deadline of the package
		WorkdirRoot:         testcluster.ShortDir(t),
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Cmds:                commands,
		Setup: func(env *testscript.Env) error {
			script := env.T().(testing.TB)
			long := []string{"bench", "flood", "kv", "lock", "prefix", "talk", "unset"}
			isLong := slices.Contains(long, path.Base(script.Name()))
			testlong.Case(script, isLong, "many runs of the command")
			addr := startDaemon(script)
			sink, err := net.ListenPacket("udp4", "127.0.0.1:0")
			if err != nil {
				return err
			}
			env.Defer(func() { sink.Close() })
			env.Setenv(envServer, addr)
			env.Setenv("SINK", strconv.Itoa(sink.LocalAddr().(*net.UDPAddr).Port))
			env.Setenv("XDG_RUNTIME_DIR", env.WorkDir)
			return nil
		},
	})
}

// startDaemon starts a daemon "d" with replicated data, and returns its address for clients.
func startDaemon(t testing.TB) string {
	return testdaemon.Listening(t, daemon.Config{Voters: []string{"d"}})
}

// commands are those that scripts may use beside the usual ones.
//
//	members N GROUP     waits until the group has N members, the asking one not counted
//	status N PROGRAM... runs the program, which must end with this exit status
var commands = map[string]func(ts *testscript.TestScript, neg bool, args []string){
	"members": func(ts *testscript.TestScript, neg bool, args []string) {
		if neg || len(args) != 2 {
			ts.Fatalf("usage: members N GROUP")
		}
		n, err := strconv.Atoi(args[0])
		ts.Check(err)
		ctx, cancel := context.WithDeadline(context.Background(), testwait.Deadline())
		defer cancel()
		ts.Check(awaitMembers(ctx, ts.Getenv(envServer), args[1], n))
	},
	"status": func(ts *testscript.TestScript, neg bool, args []string) {
		if neg || len(args) < 2 {
			ts.Fatalf("usage: status N PROGRAM ARGUMENT...")
		}
		got := 0
		if err := ts.Exec(args[1], args[2:]...); err != nil {
			exit, ok := errors.AsType[*exec.ExitError](err)
			if !ok {
				ts.Fatalf("%v", err)
			}
			got = exit.ExitCode()
		}
		if want := args[0]; strconv.Itoa(got) != want {
			ts.Fatalf("exit status %d, want %s", got, want)
		}
	},
}

// awaitMembers joins the group until it has seen n other members.
func awaitMembers(ctx context.Context, addr, group string, n int) error {
	c, err := client.Dial(ctx, addr)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := c.Join(ctx, group); err != nil {
		return err
	}
	for ev, err := range c.Events(ctx) {
		if err != nil {
			return fmt.Errorf("wait for %d members of %s: %w", n, group, err)
		}
		if v, ok := ev.(*client.View); ok && len(v.Members) == n+1 {
			break
		}
	}
	return nil
}
