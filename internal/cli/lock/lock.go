// SPDX-License-Identifier: Apache-2.0

package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"sync"
	"syscall"
	"time"

	"evensong/internal/cli"
	"evensong/internal/proto/datajson"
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

// newData is the reason for [replicated.Status.LocksWait].
const newData = "the data is new or recovered, so the daemons give no lock for one lease"

const (
	// lostTime is the time between SIGTERM and SIGKILL for a command that has lost its lock. SIGTERM comes when the
	// lease of the program ends. The daemons wait for another 10 % of the lease, of which nearly all was left at the
	// last renewal. So the next program gets the lock 0.3 s after SIGTERM.
	lostTime = dataserver.SessionTime / 30
	// killTime is the same time for processes that are left when their command ends. The program still has the lock.
	killTime = 5 * time.Second
	// tellTime is the time between two checks of a waiting job whether the daemons give locks. If not, it prints the
	// reason once.
	tellTime = 3 * time.Second
	// moveTime is the least time that a job with several addresses gives its space to find a daemon with a quorum.
	moveTime = 2500 * time.Millisecond
	// lookTime is the time between two checks of a job whether they have ended.
	lookTime = 10 * time.Millisecond
)

// Space is the part of a [replicated.Space] that a job uses.
type Space interface {
	Lock(ctx context.Context, name string, f func(context.Context, replicated.Token) error) error
	Lead(ctx context.Context, name string, f func(context.Context, replicated.Token) error) error
	TryLock(ctx context.Context, name string, f func(context.Context, replicated.Token) error) error
	TryLead(ctx context.Context, name string, f func(context.Context, replicated.Token) error) error
	Status() replicated.Status
}

// Job is a command that runs while this program holds a lock, or leads.
type Job struct {
	Name     string
	Space    string
	Elect    bool          // lead instead of lock: the command starts again when this program is elected again
	Wait     time.Duration // give up if the command has not started after this time; zero: no limit
	Once     bool          // give up at once if another program has the lock
	MayMove  bool          // further addresses are given, so the first daemon need not have a quorum
	Command  []string
	Stdin    io.Reader
	Stdout   io.Writer
	Stderr   io.Writer
	Signals  <-chan os.Signal // for the command; see [Signals]
	killTime time.Duration    // for tests
	tellTime time.Duration
	spare    *kept // the keeper that waits for the lock with the holder
}

// Find returns an error with the exit code of a shell if there is no such command. Callers use it before they connect.
func (j *Job) Find() error {
	_, err := exec.LookPath(j.Command[0])
	if err == nil || errors.Is(err, exec.ErrDot) {
		return nil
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
	command command // nil: it does not run
	started bool
	ending  os.Signal         // the signal that has asked the job to end
	grace   grace             // of the signals that have asked the command to end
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
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer j.prepare()()
	go r.passSignals(ctx)
	go r.tell(ctx)
	err := r.acquire(ctx)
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
	case r.late && r.status.LocksWait && !j.Once:
		return &cli.ExitError{
			Code: cli.ExitConflict, Err: fmt.Errorf("%q did not start within %v: %s", j.Command[0], j.Wait, newData),
			Hint: "try again after that time, or use a longer --wait",
		}
	case r.late:
		what, list := "the lock %q was not free within %v", "evensong locks"
		if j.Elect {
			what = "this program was not elected as %q within %v"
		}
		why := fmt.Errorf(what, j.Name, j.Wait)
		if j.Once {
			why = fmt.Errorf("another program has %q", j.Name)
		}
		if j.Space != datajson.DefaultSpace {
			list += " --space " + j.Space
		}
		return &cli.ExitError{
			Code: cli.ExitConflict, Err: why,
			Hint: fmt.Sprintf("\"%s\" shows the program that has it", list),
		}
	case r.ending == groupSignal(syscall.SIGINT): // Ctrl-C also ends the calling script
		return cli.Exit(exitSignal+int(syscall.SIGINT), errors.New(""))
	case r.ending != nil:
		return cli.Exit(cli.ExitFailure, errors.New("interrupted before the command started"))
	}
	return cli.Exit(cli.ExitRefused, err)
}

// acquire waits for the lock or the election, and calls start.
func (r *runner) acquire(ctx context.Context) error {
	try, wait := r.space.TryLock, r.space.Lock
	if r.Elect {
		try, wait = r.space.TryLead, r.space.Lead
	}
	if r.Once || r.Wait > 0 {
		// The first attempt may take longer than Wait, so that a free lock never counts as taken.
		limit := time.Now().Add(r.Wait)
		patience := r.Wait
		if r.MayMove {
			patience = max(patience, moveTime)
		}
		defer time.AfterFunc(patience, r.needMajority).Stop()
		attempt, endAttempt := context.WithCancel(ctx)
		if !r.Once {
			go r.limitNewData(attempt)
		}
		err := try(ctx, r.Name, r.start)
		endAttempt()
		switch {
		case r.mayPass(err):
			if !time.Now().Before(limit) {
				r.timeOut()
				return err
			}
		case !r.standsAgain(err):
			return err
		}
		defer time.AfterFunc(time.Until(limit), r.timeOut).Stop()
	}
	for {
		err := wait(ctx, r.Name, r.start)
		if !r.standsAgain(err) {
			return err
		}
	}
}

// standsAgain reports whether the job waits for the next election after this result.
func (r *runner) standsAgain(err error) bool { return r.Elect && errors.Is(err, replicated.ErrLost) }

// mayPass reports whether the first attempt has failed for a reason that can pass.
func (r *runner) mayPass(err error) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.started && (errors.Is(err, replicated.ErrUnknown) || errors.Is(err, replicated.ErrStopped) ||
		errors.Is(err, replicated.ErrHeld) || errors.Is(err, replicated.ErrNoMajority))
}

// needMajority gives up if the daemons cannot answer the first attempt.
func (r *runner) needMajority() {
	if !r.space.Status().Majority {
		r.timeOut()
	}
}

// limitNewData gives up if the first attempt waits for new data after Wait. The program can learn that at any time.
func (r *runner) limitNewData(ctx context.Context) {
	for pause := r.Wait; cli.Pause(ctx, pause) == nil && !r.hasStarted(); pause = lookTime {
		if r.space.Status().LocksWait {
			r.timeOut()
			return
		}
	}
}

func (r *runner) hasStarted() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.started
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

// tell reports that the command waits because there is no majority, or because the data is new.
func (r *runner) tell(ctx context.Context) {
	told := false
	toldNew := false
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
		if r.command == nil && s.LocksWait && !toldNew {
			toldNew = true
			fmt.Fprintln(r.Stderr, "evensong: waiting:", newData)
		}
		r.mu.Unlock()
	}
}

// passSignals passes signals on to the command. While none runs, some signals end the wait for the lock.
func (r *runner) passSignals(ctx context.Context) {
	for {
		select {
		case sig := <-r.Signals:
			r.pass(sig)
		case <-ctx.Done():
			return
		}
	}
}

func (r *runner) pass(sig os.Signal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n, _ := number(sig)
	heeded := !signal.Ignored(n)
	switch {
	case r.command != nil:
		r.command.signal(sig)
		if heeded && asksToEnd(n) {
			r.ending = sig
			r.grace.extend(n, r.killTime)
		}
	case heeded && mayEnd(n):
		r.ending = sig
		r.giveUp()
	}
}

// A lease is the context of a holder. HeldUntil returns when it ends, unless the daemons extend it before.
type lease interface{ HeldUntil() time.Time }

// start runs the command, and returns its exit status. When it returns, the command's processes have ended or have got
// SIGKILL.
func (r *runner) start(ctx context.Context, token replicated.Token) error {
	// On Linux the end of this thread is a signal to the process that it has started.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	c, err := r.begin(ctx, token)
	if err != nil {
		return err
	}
	status, err := c.wait(ctx)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.command = nil
	if r.grace.lasts() {
		defer r.giveUp() // no other election
	} else {
		r.ending = nil // the command has survived the signal
	}
	if err == nil && status != 0 {
		return cli.Exit(status, errors.New(""))
	}
	return err
}

// begin starts the command, unless the job has ended.
func (r *runner) begin(ctx context.Context, token replicated.Token) (command, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	l, _ := ctx.(lease)
	c, err := r.launch(l, []string{fmt.Sprintf("%s=%d", TokenVariable, token)})
	if err != nil {
		return nil, cli.Exit(exitNotExecutable, err)
	}
	r.command, r.started = c, true
	return c, nil
}
