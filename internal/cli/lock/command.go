// SPDX-License-Identifier: Apache-2.0

package lock

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"syscall"
)

// A command is a running command, with the processes that it starts.
type command interface {
	// signal forwards a signal.
	signal(os.Signal)
	// wait returns the exit status when the processes have ended. It ends them if ctx ends. The error matches
	// [replicated.ErrLost] if the lease ended before ctx did.
	wait(ctx context.Context) (status int, err error)
}

// execute starts a program as env(1) does: /bin/sh runs a file without a first line "#!". prepare sets all but the
// program and its arguments.
func execute(args []string, prepare func(*exec.Cmd)) (*exec.Cmd, error) {
	c := exec.Command(args[0], args[1:]...)
	if errors.Is(c.Err, exec.ErrDot) {
		c.Err = nil // the user has put the directory into the PATH
	}
	prepare(c)
	err := c.Start()
	if errors.Is(err, syscall.ENOEXEC) {
		c = exec.Command("/bin/sh", append([]string{"--", c.Path}, args[1:]...)...)
		prepare(c)
		err = c.Start()
	}
	return c, err
}

// connect gives a process the job's input and output, and further variables in its environment.
func (j *Job) connect(c *exec.Cmd, env []string) {
	c.Env, c.Stdin, c.Stdout, c.Stderr = append(os.Environ(), env...), j.Stdin, j.Stdout, j.Stderr
	c.WaitDelay = j.killTime // if another process keeps the output open
}

// exitStatus is the exit status of a process, as in shells.
func exitStatus(w syscall.WaitStatus) int {
	if w.Signaled() {
		return exitSignal + int(w.Signal())
	}
	return w.ExitStatus()
}
