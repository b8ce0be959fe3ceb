// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"evensong/internal/proto/dataserver"
	"evensong/internal/testing/testlong"
)

// A dialog is a session at an interactive bash. Its lines alternate: keys to type, and text that must then appear.
type dialog struct {
	name  string
	lines []string
	own   bool // flock gives another result: see flockKeepsSignals
}

const (
	ctrlC, ctrlZ, ctrlBackslash = "\x03", "\x1a", "\x1c"
	// pastLease in place of keys waits until a lease has ended that is not renewed.
	pastLease = "past the lease"
	prompt    = "prompt>"
	// question is a job that asks for a line.
	question = `sh -c 'echo ready; read a; echo "got $a"'`
	// worker reads a line from the file "pipe". A job at the terminal could take keys that are typed as it stops.
	worker = `sh -c 'exec <>pipe; echo ready; read a; echo "got $a"'`
	status = "echo status $?\n"
)

var dialogs = []dialog{
	{name: "Ctrl-Z for long", lines: []string{
		"$W " + worker + " | cat\n", "ready", ctrlZ, prompt, pastLease, "", "echo a >pipe; fg\n", "got a",
		"echo status ${PIPESTATUS[0]}\n", "status 0"}},
	{name: "prompt", lines: []string{"$W " + question + "\n", "ready", "a\n", "got a", status, "status 0"}},
	{name: "prompt in a pipe", lines: []string{"$W " + question + " | cat\n", "ready", "a\n", "got a"}},
	{name: "prompt beside input", lines: []string{
		`echo a | $W sh -c 'echo ready; read b </dev/tty; echo $(cat)$b'` + "\n", "ready", "b\n", "ab"}},
	{name: "pager", lines: []string{
		`$W sh -c 'echo ready; await end' | { head -1; read a </dev/tty; : >end; echo "got $a"; }` + "\n", "ready",
		"a\n", "got a"}},
	{name: "prompt in the background", lines: []string{
		"set -b; $W " + question + " &\n", "Stopped", "fg\n", "read a", "a\n", "got a"}},
	{name: "Ctrl-Z and bg", lines: []string{
		"$W sh -c 'echo ready; read a <>pipe; exit 3'\n", "ready", ctrlZ, prompt, status, "status 148",
		"bg; echo >pipe; wait %1; " + status, "status 3"}},
	{name: "Ctrl-Z and kill", lines: []string{
		"$W " + worker + "\n", "ready", ctrlZ, prompt, "kill %1; $W echo free\n", "free"}},
	{name: "Ctrl-Z without a shell", lines: []string{"exec $W " + question + "\n", "ready", ctrlZ + "a\n", "got a"}},
	{name: "Ctrl-C", lines: []string{"$W " + worker + "\n", "ready", ctrlC, prompt, status, "status 130"}},
	{name: "Ctrl-C in a script", lines: []string{
		`bash -c '$W sh -c "echo ready; read a <>pipe"; exit 3'` + "\n", "ready", ctrlC, prompt, status, "status 130"}},
	{name: "Ctrl-backslash", lines: []string{
		"ulimit -c 0; $W " + worker + "\n", "ready", ctrlBackslash, prompt, status, "status 131"}},
	{name: "shell", lines: []string{
		"$W env PS1=inner bash --norc\n", "inner", worker + "\n", "ready", ctrlC, "inner", "exit 3\n", prompt,
		status, "status 3"}},
	// The job polls for its trap: if the signal comes just before read blocks, dash runs the trap only after the input.
	{name: "Ctrl-C survived", own: true, lines: []string{
		`$W sh -c 'trap c=caught INT; c=; echo ready; until [ $c ]; do sleep 0.05; done; echo $c; ` +
			`until read a; do :; done; exit $a'` + "\n", "ready",
		ctrlC, "caught", "3\n", prompt, status, "status 3"}},
}

// On a terminal, a job behaves as under flock.
func TestLockOnTerminal(t *testing.T) {
	testlong.Test(t, "bash and flock")
	needJobShell(t)
	t.Parallel()
	patient := startDaemon(t)
	together(t, dialogs, func(d dialog) string { return d.name }, func(t *testing.T, d dialog) {
		addr := patient
		if slices.Contains(d.lines, pastLease) {
			addr = hastyDaemon(t)
		}
		d.run(t, addr, "evensong")
		if d.own {
			d.run(t, addr, "env")
		} else {
			d.run(t, addr, "flock")
		}
	})
}

func (d dialog) run(t *testing.T, addr, wrapper string) {
	keyboard, terminal := openTerminal(t, 80)
	modes, err := unix.IoctlGetTermios(int(terminal.Fd()), unix.TCGETS)
	if err != nil {
		t.Fatal(err)
	}
	modes.Lflag &^= unix.ECHO
	if err := unix.IoctlSetTermios(int(terminal.Fd()), unix.TCSETS, modes); err != nil {
		t.Fatal(err)
	}
	c := jobShell(t, addr, wrapper, "--norc", "--noediting", "-i")
	c.Env = append(c.Env, "PS1="+prompt, "HISTFILE=")
	c.Stdin, c.Stdout, c.Stderr, c.SysProcAttr.Setctty = terminal, terminal, terminal, true
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		keyboard.Close() // a hangup ends the shell and its jobs
		_ = c.Wait()
	}()
	if err := keyboard.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	var all, unread string
	lines := append([]string{"mkfifo pipe; echo begin\n", "begin\r\n" + prompt}, d.lines...)
	for ; len(lines) > 0; lines = lines[2:] {
		keys, want := lines[0], lines[1]
		if keys != pastLease {
			fmt.Fprint(keyboard, keys)
		} else if wrapper == "evensong" {
			time.Sleep(dataserver.SessionTime + dataserver.SessionTime/6)
		}
		for !strings.Contains(unread, want) {
			b := make([]byte, 1024)
			n, err := keyboard.Read(b)
			if err != nil {
				t.Fatalf("%s: no %q after %q: %v\n%s", wrapper, want, keys, err, all)
			}
			all, unread = all+string(b[:n]), unread+string(b[:n])
		}
		_, unread, _ = strings.Cut(unread, want)
	}
}
