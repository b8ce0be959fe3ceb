// SPDX-License-Identifier: Apache-2.0

// Package lock is the logic of "evensong lock" and "evensong elect": it runs a command while this program holds a lock,
// or leads.
package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"syscall"
	"time"

	"evensong/internal/cli"
	"evensong/internal/proto/dataserver"
	"evensong/replicated"
)

// Exit codes that shells have for commands.
const (
	exitNotExecutable = 126
	exitNotFound      = 127
	exitSignal        = 128 // and the number of the signal that ended the command
)

// TokenVariable has the fencing token in the environment of the command.
const TokenVariable = "EVENSONG_TOKEN"

const (
	// lostTime is the time between SIGTERM and SIGKILL for a command that has lost its lock. SIGTERM comes when the
	// lease of the program ends. The daemons wait for another 10 % of the lease, of which nearly all was left at the
	// last renewal. Released daemons leave half. So the next program gets the lock 0.15 s after SIGTERM, or later.
	lostTime = dataserver.SessionTime / 30
	// killTime is the same time for processes that are left when their command ends. The program still has the lock.
	killTime = 5 * time.Second
	// tellTime is the time between two checks of a waiting job whether there is a majority. Without one, it prints the
	// reason once.
	tellTime = 3 * time.Second
	// lookTime is the time between two checks of a job whether they have ended.
	lookTime = 10 * time.Millisecond
)

// Space is the part of a [replicated.Space] that a job uses.
type Space interface {
	Lock(ctx context.Context, name string, f func(context.Context, replicated.Token) error) error
	Lead(ctx context.Context, name string, f func(context.Context, replicated.Token) error) error
	Status() replicated.Status
}

// Job is a command that runs while this program holds a lock, or leads.
type Job struct {
	Name     string
	Space    string
	Elect    bool          // lead instead of lock: the command starts again when this program is elected again
	Wait     time.Duration // give up if the command has not started after this time; zero: no limit
	Command  []string
	Stdin    io.Reader
	Stdout   io.Writer
	Stderr   io.Writer
	Signals  <-chan os.Signal // that end the job
	killTime time.Duration    // for tests
	tellTime time.Duration
}

// Find returns an error with the exit code of a shell if there is no such command. Callers use it before they connect.
func (j *Job) Find() error {
	_, err := exec.LookPath(j.Command[0])
	if err == nil || errors.Is(err, exec.ErrDot) {
		return nil // Run reports why the system does not start it
	}
	code := exitNotFound
	if errors.Is(err, os.ErrPermission) {
		code = exitNotExecutable
	}
	return cli.Exit(code, err)
}

// runner is a job under way.
type runner struct {
	*Job
	space  Space
	giveUp context.CancelFunc // ends the wait for the lock

	mu      sync.Mutex
	command *os.Process // nil: it does not run
	started bool
	ending  bool              // a signal has come
	late    bool              // the command did not start in time
	status  replicated.Status // at that time
}

// Run waits for the lock or the election, and runs the command. The error has the exit status of the command. Another
// error has a text, and a code of this program.
func (j Job) Run(ctx context.Context, s Space) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := &runner{Job: &j, space: s, giveUp: cancel}
	j.killTime, j.tellTime = cmp.Or(j.killTime, killTime), cmp.Or(j.tellTime, tellTime)
	if j.Wait > 0 {
		defer time.AfterFunc(j.Wait, r.timeOut).Stop()
	}
	go r.passSignals(ctx)
	go r.tell(ctx)
	call := s.Lock
	if j.Elect {
		call = s.Lead
	}
	err := call(ctx, j.Name, r.start)
	_, ended := errors.AsType[*cli.ExitError](err)
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case errors.Is(err, replicated.ErrLost):
		return cli.Exit(cli.ExitUnknown,
			fmt.Errorf("the lock %q was lost while the command ran; another program may have had it meanwhile", j.Name))
	case err == nil, ended:
		return err
	case r.late && !r.status.Majority:
		return cli.Exit(cli.ExitRefused,
			fmt.Errorf("%q did not start within %v: %w: %s", j.Command[0], j.Wait, replicated.ErrNoMajority, r.status.Advice))
	case r.late:
		what, list := "the lock %q was not free within %v", "lock:"
		if j.Elect {
			what, list = "this program was not elected as %q within %v", "lead:"
		}
		if j.Space != dataserver.DefaultSpace {
			list = "--space " + j.Space + " " + list
		}
		return &cli.ExitError{
			Code: cli.ExitConflict, Err: fmt.Errorf(what, j.Name, j.Wait),
			Hint: fmt.Sprintf("\"evensong kv list %s\" shows the programs that have it or wait for it", list+j.Name),
		}
	case r.ending:
		return cli.Exit(cli.ExitFailure, errors.New("interrupted before the command started"))
	}
	return cli.Exit(cli.ExitRefused, err)
}

// timeOut gives up unless the command has started.
func (r *runner) timeOut() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.started {
		r.late, r.status = true, r.space.Status()
		r.giveUp()
	}
}

// tell reports that the command waits because there is no majority.
func (r *runner) tell(ctx context.Context) {
	told := false
	for tick := time.Tick(r.tellTime); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		s := r.space.Status()
		r.mu.Lock()
		if told = told && !s.Majority; r.command == nil && !s.Majority && !told {
			told = true
			fmt.Fprintf(r.Stderr, "evensong: waiting: %v: %s\n", replicated.ErrNoMajority, s.Advice)
		}
		r.mu.Unlock()
	}
}

// passSignals ends the wait for the lock with a signal, or passes the signal on to the command.
func (r *runner) passSignals(ctx context.Context) {
	for {
		select {
		case sig := <-r.Signals:
			r.mu.Lock()
			r.ending = true
			if r.command == nil {
				r.giveUp()
			} else {
				send(r.command, sig)
			}
			r.mu.Unlock()
		case <-ctx.Done():
			return
		}
	}
}

// start runs the command, and returns its exit status. When it returns, all processes in the command's group have ended
// or have got SIGKILL.
func (r *runner) start(ctx context.Context, token replicated.Token) error {
	// On Linux the command ends with the thread that has started it.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	c := exec.Command(r.Command[0], r.Command[1:]...)
	c.Env = append(os.Environ(), fmt.Sprintf("%s=%d", TokenVariable, token))
	c.Stdin, c.Stdout, c.Stderr = r.Stdin, r.Stdout, r.Stderr
	c.WaitDelay = r.killTime // if another process keeps the output open
	attr, back := attributes(r.Stdin, r.Stdout)
	defer back()
	c.SysProcAttr = attr
	g := newGuard()
	defer g.end()
	if err := r.begin(ctx, c); err != nil {
		return err
	}
	g.watch(c.Process)
	err := r.wait(ctx, c)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.command = nil
	if r.ending {
		defer r.giveUp() // no other election
	}
	switch status := c.ProcessState; {
	case status == nil:
		return cli.Exit(cli.ExitFailure, err)
	case !status.Success():
		return cli.Exit(exitStatus(status), errors.New(""))
	}
	return nil
}

// wait waits until the command and its process group have ended. If ctx ends before, the lock is lost, and the group
// gets SIGTERM. So do processes that are left when the command ends. SIGKILL follows.
func (r *runner) wait(ctx context.Context, c *exec.Cmd) (err error) {
	ended := make(chan error, 1)
	go func() { ended <- c.Wait() }()
	lost := ctx.Done()
	var kill, look <-chan time.Time
	for running := true; running || remains(c.Process); {
		select {
		case err = <-ended:
			running, look = false, time.Tick(lookTime)
			if kill == nil {
				r.terminate(c.Process)
				kill = time.After(r.killTime)
			}
		case <-lost:
			lost = nil
			r.terminate(c.Process)
			kill = time.After(lostTime)
		case <-kill:
			send(c.Process, syscall.SIGKILL)
			if running {
				err = <-ended
			}
			return err
		case <-look:
		}
	}
	return err
}

// terminate asks the processes of a group to end, unless a signal has done that. Many programs end at once with the
// second one.
func (r *runner) terminate(p *os.Process) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ending {
		send(p, syscall.SIGTERM)
	}
}

// begin starts the command, unless the job has ended.
func (r *runner) begin(ctx context.Context, c *exec.Cmd) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err := c.Start(); err != nil {
		return cli.Exit(exitNotExecutable, err)
	}
	r.command, r.started = c.Process, true
	return nil
}

// exitStatus is the exit status of a command, as in shells.
func exitStatus(s *os.ProcessState) int {
	if w, ok := s.Sys().(syscall.WaitStatus); ok && w.Signaled() {
		return exitSignal + int(w.Signal())
	}
	return s.ExitCode()
}
