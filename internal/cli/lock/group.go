// SPDX-License-Identifier: Apache-2.0

package lock

import (
	"context"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"
	"time"
)

// A group is a command in a process group of its own. It serves where no keeper can run.
type group struct {
	cmd      *exec.Cmd
	killTime time.Duration
	release  func()                    // ends the guard, and takes the terminal back
	asked    atomic.Pointer[time.Time] // when a signal last asked the processes to end
}

// startGroup starts the command. On Linux the command ends with the calling thread.
func (j *Job) startGroup(env []string) (command, error) {
	attr, back := attributes(j.Stdin, j.Stdout)
	guard := newGuard()
	g := &group{killTime: j.killTime, release: func() {
		guard.end()
		back()
	}}
	var err error
	g.cmd, err = execute(j.Command, func(c *exec.Cmd) {
		j.connect(c, env)
		c.SysProcAttr = attr
	})
	if err != nil {
		g.release()
		return nil, err
	}
	guard.watch(g.cmd.Process)
	return g, nil
}

func (g *group) signal(sig os.Signal) {
	if asksToEnd(sig) {
		g.asked.Store(new(time.Now()))
	}
	send(g.cmd.Process, sig)
}

func (g *group) wait(ctx context.Context) (int, error) {
	defer g.release()
	err := g.await(ctx)
	if g.cmd.ProcessState == nil {
		return 0, err
	}
	return exitStatus(g.cmd.ProcessState.Sys().(syscall.WaitStatus)), nil
}

// await waits until the command and its process group have ended. If ctx ends before, the lock is lost, and the group
// gets SIGTERM. So do processes that are left when the command ends. SIGKILL follows.
func (g *group) await(ctx context.Context) (err error) {
	ended := make(chan error, 1)
	go func() { ended <- g.cmd.Wait() }()
	lost := ctx.Done()
	var kill, look <-chan time.Time
	for running := true; running || remains(g.cmd.Process); {
		select {
		case err = <-ended:
			running, look = false, time.Tick(lookTime)
			if kill == nil {
				g.terminate()
				kill = time.After(g.killTime)
			}
		case <-lost:
			lost = nil
			g.terminate()
			kill = time.After(lostTime)
		case <-kill:
			send(g.cmd.Process, syscall.SIGKILL)
			if running {
				err = <-ended
			}
			return err
		case <-look:
		}
	}
	return err
}

// terminate asks the processes to end, unless a signal has just done that. Many programs end at once with the second
// one.
func (g *group) terminate() {
	asked := g.asked.Load()
	if asked == nil || time.Since(*asked) > g.killTime {
		g.signal(syscall.SIGTERM)
	}
}
