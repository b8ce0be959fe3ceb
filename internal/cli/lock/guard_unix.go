// SPDX-License-Identifier: Apache-2.0

//go:build unix

package lock

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
)

// guardScript kills a process group when its input ends without a second line. Shells differ in how kill takes a group.
// An empty group means that the command did not start.
const guardScript = `read group && [ "$group" ] && { read end || kill -s KILL -- "-$group" || kill -9 "-$group"; }`

// A guard is a shell that kills the process group of the command if this program is killed. No other process would
// notice that the lock is lost.
type guard struct {
	shell *exec.Cmd
	in    *os.File
}

// newGuard starts a guard before the command starts. On a machine without a shell, it does nothing.
func newGuard() *guard {
	r, w, err := os.Pipe()
	if err != nil {
		return &guard{}
	}
	defer r.Close()
	c := exec.Command("/bin/sh", "-c", guardScript)
	c.Stdin, c.SysProcAttr = r, &syscall.SysProcAttr{Setsid: true} // no signal from the terminal
	if c.Start() != nil {
		w.Close()
		return &guard{}
	}
	return &guard{c, w}
}

// watch gives the process group to the guard.
func (g *guard) watch(p *os.Process) {
	if g.shell != nil {
		fmt.Fprintln(g.in, p.Pid)
	}
}

// end ends the guard, when the process group has ended.
func (g *guard) end() {
	if g.shell != nil {
		fmt.Fprintln(g.in)
		g.in.Close()
		_ = g.shell.Wait() // it may have been killed
	}
}
