// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"io"
	"os/exec"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"evensong/internal/cli"
	"evensong/internal/cli/bench"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

func TestParseSpuser(t *testing.T) {
	start := cli.Options{Address: "4803", Name: "user"}
	tests := []struct {
		args string
		want cli.Options
		err  string
	}{
		{"", start, ""},
		{"-u bob -s 4804@db1", cli.Options{Address: "4804@db1", Name: "bob"}, ""},
		{"-r", cli.Options{Address: "4803", Name: "user", Random: true}, ""},
		{"-n me -p secret", cli.Options{Address: "4803", Name: "user", Login: "me", Password: "secret"}, ""},
		{"-u", start, "-u needs a value"},
		{"-x", start, `unknown argument "-x"`},
		{"chat", start, `unknown argument "chat"`},
		{"-p secret", start, "-p needs a login name: add -n NAME"},
	}
	for _, tt := range tests {
		o := start
		_, err := parseSpuser(strings.Fields(tt.args), &o)
		if tt.err != "" {
			if err == nil || err.Error() != tt.err {
				t.Errorf("%q: %v, want %s", tt.args, err, tt.err)
			}
		} else if err != nil || o != tt.want {
			t.Errorf("%q: %+v, %v; want %+v", tt.args, o, err, tt.want)
		}
	}
}

func TestSpuserSession(t *testing.T) {
	addr := startDaemon(t)
	var out, errOut bytes.Buffer
	status := runSpuser([]string{"-u", "bob", "-s", addr}, strings.NewReader("d\nj chat\nr\nq\n"), &out, &errOut)
	if status != 0 || !strings.Contains(out.String(), "view of chat: you joined; 1 member: #bob#d (you)") || errOut.Len() > 0 {
		t.Errorf("status %d, output %q, errors %q", status, out.String(), errOut.String())
	}
}

func TestSpuserFailures(t *testing.T) {
	tests := []struct {
		args   []string
		status int
		text   string
	}{
		{[]string{"-q"}, 2, "usage: spuser"},
		{[]string{"-s", "nohost"}, 2, "PORT@HOST"},
		{[]string{"-u", "much too long"}, 2, "1 to 10 characters"},
		{[]string{"-s", "unix:" + testcluster.ShortDir(t) + "/none"}, 1, "start a daemon there, or"},
	}
	for _, tt := range tests {
		var out, errOut bytes.Buffer
		status := runSpuser(tt.args, strings.NewReader(""), &out, &errOut)
		if status != tt.status || !strings.Contains(errOut.String(), tt.text) {
			t.Errorf("%q: status %d, want %d; errors %q, want %q in them", tt.args, status, tt.status, errOut.String(), tt.text)
		}
	}
}

func TestUserCommand(t *testing.T) {
	t.Setenv(envUser, "envname")
	addr := startDaemon(t)
	t.Setenv(envServer, addr)
	cmd := newUserCommand()
	var out bytes.Buffer
	cmd.SetArgs([]string{}) // nil would be the arguments of the test
	cmd.SetIn(strings.NewReader("d\nj chat\nr\n"))
	cmd.SetOut(&out)
	if err := cmd.Execute(); err != nil || !strings.Contains(out.String(), "#envname#d (you)") {
		t.Errorf("%v, output %q", err, out.String())
	}

}

// TestUserStopped: SIGINT, which ends the context, ends the session like q, also during a wait.
func TestUserStopped(t *testing.T) {
	addr := startDaemon(t)
	for _, args := range [][]string{{"-s", addr}, {"--flush", "-s", addr}} {
		ctx, stop := context.WithCancel(t.Context())
		in, typed := io.Pipe()
		out := &testtext.Buffer{}
		cmd := newUserCommand()
		cmd.SetArgs(args)
		cmd.SetIn(in)
		cmd.SetOut(out)
		cmd.SetErr(out)
		done := make(chan error, 1)
		go func() { done <- cmd.ExecuteContext(ctx) }()
		testwait.Until(t, func() bool { return strings.HasPrefix(out.String(), "connected") }, "the session: ", out)
		stop()
		if err := <-done; err != nil || !strings.HasSuffix(out.String(), "\nbye\n") {
			t.Errorf("%q: %v, output %q", args, err, out)
		}
		typed.Close()
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	for _, cmd := range []*cobra.Command{newUserCommand(), newSubCommand(), newJoinCommand()} {
		if args := []string{"-s", addr}; cmd.Name() == "user" {
			cmd.SetArgs(args)
		} else {
			cmd.SetArgs(append(args, "chat"))
		}
		cmd.SetOut(io.Discard)
		cmd.SetErr(io.Discard)
		if err := cmd.ExecuteContext(stopped); err != nil {
			t.Errorf("%s, stopped before it was connected: %v", cmd.Name(), err)
		}
	}
}

// TestFloodWaits: a program that waits for members of other programs reports that, also without a terminal.
func TestFloodWaits(t *testing.T) {
	addr := startDaemon(t)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	errOut := &testtext.Buffer{}
	cmd := newFloodCommand()
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetArgs([]string{"-s", addr, "--members", "2"})
	cmd.SetOut(io.Discard)
	cmd.SetErr(errOut)
	done := make(chan error, 1)
	go func() { done <- cmd.ExecuteContext(ctx) }()
	const want = `waiting: 1 of 2 members in group flooder; start the others, for example another "flood --members 2"`
	testwait.Until(t, func() bool { return errOut.String() == want+"\n" }, want, " instead of ", errOut)
	stop()
	if err := <-done; err == nil || err.Error() != "interrupted with 1 of 2 members in group flooder" {
		t.Error(err)
	}
}

// TestFloodAsksDaemons: with --for, the report has the daemons' figures, like that of bench.
func TestFloodAsksDaemons(t *testing.T) {
	ctx := testwait.Context(t)
	ring, err := bench.StartRing(ctx, 1, "", func() *exec.Cmd { return exec.Command("evensong", "bench", ringDaemonName) })
	if err != nil {
		t.Fatal(err)
	}
	defer ring.Close()
	args := []string{"flood", "-s", ring.Servers[0], "--admin", ring.Admin[0], "--for", "50ms", "--rate", "200"}
	code, out, errs := evensong(args...)
	for strings.Contains(out, " 0/s ") && ctx.Err() == nil { // after a pause, there is no delivery to divide by
		code, out, errs = evensong(args...)
	}
	if code != 0 || strings.Contains(out, "no figures of the daemons") || strings.Contains(out, "+ ? µs") || !strings.Contains(out, "daemons d1,") {
		t.Errorf("%d, %s%s", code, out, errs)
	}
	if code, _, errs := evensong("flood", "--admin", ring.Admin[0]); code != cli.ExitUsage || !strings.Contains(errs, "--admin needs --for DURATION") {
		t.Errorf("without --for: %d, %s", code, errs)
	}
}

// TestValuesHaveNames: the help of a command describes the value of a flag, not its type.
func TestValuesHaveNames(t *testing.T) {
	for _, cmd := range withSubcommands(newRootCommand()) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if what, _ := pflag.UnquoteUsage(f); f.Value.Type() != "bool" && what != strings.ToUpper(what) {
				t.Errorf("%s: --%s %s", cmd.Name(), f.Name, what)
			}
		})
	}
}

// TestSessionHelp: the help of every command with a session names both client protocols.
func TestSessionHelp(t *testing.T) {
	for _, name := range []string{"user", "pub", "sub", "join", "flood", "bench", "bench membership"} {
		_, out, _ := evensong(append(strings.Fields(name), "--help")...)
		for _, flag := range []string{"--server ADDRESS", "--user NAME"} {
			_, line, _ := strings.Cut(out, flag)
			if line, _, _ = strings.Cut(line, "(default"); !strings.Contains(line, "evensong://") {
				t.Errorf("%s: %s%s", name, flag, line)
			}
		}
	}
	for _, name := range []string{"spuser", "flush_user", "spflooder"} {
		var out, errs bytes.Buffer
		if run([]string{name, "-h"}, strings.NewReader(""), &out, &errs); !strings.Contains(out.String()+errs.String(), "evensong://") {
			t.Errorf("%s -h: %s%s", name, out.String(), errs.String())
		}
	}
}
