// SPDX-License-Identifier: Apache-2.0

package lock

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"syscall"
	"time"

	"evensong/internal/cli"
	"evensong/replicated"
)

// kept is a command under a keeper, as the holder sees it.
type kept struct {
	keeper  *exec.Cmd
	link    *link
	lease   lease  // may be nil
	restore func() // lets Ctrl-Z stop this process again
}

// prepare starts the keeper of a holder before the wait for the lock, because that takes longer than a short command.
// The caller must stay on its thread until it calls discard, which ends the keeper unless launch has taken it.
func (j *Job) prepare() (discard func()) {
	if standIn != nil {
		j.spare, _ = j.startKeeper() // launch tries again, and reports the error
	}
	return func() { j.takeSpare().discard() }
}

// takeSpare returns the prepared keeper, or nil if there is none.
func (j *Job) takeSpare() *kept {
	k := j.spare
	j.spare = nil
	return k
}

// discard ends a keeper that has no command. k may be nil.
func (k *kept) discard() {
	if k != nil {
		_ = k.keeper.Process.Kill() // it may have ended
		_ = k.keeper.Wait()
		k.link.file.Close()
	}
}

// startKeeper starts a keeper, which waits for the order to run the command. If the system refuses its disguise, it
// runs as this program.
func (j *Job) startKeeper() (*kept, error) {
	k := &kept{restore: func() {}}
	start := func(keeper *exec.Cmd) (err error) {
		k.keeper = keeper
		j.connect(keeper, nil)
		k.link, err = startHelper(keeper, j.Command, message{KillTime: j.killTime})
		return err
	}
	disguised := helper(keeperName, syscall.SIGCONT)
	file, err := disguise(disguised)
	if err == nil {
		err = start(disguised)
	}
	_ = file.Close() // it may be nil
	if err != nil {
		err = start(helper(keeperName, syscall.SIGCONT))
	}
	if err != nil {
		return nil, err
	}
	return k, nil
}

// hasEnded reports whether a signal has ended the keeper during the wait for the lock.
func (k *kept) hasEnded() bool {
	p, exists := hiddenChild(k.keeper.Process.Pid)
	return !exists || p.dead
}

// launch starts the command, with further variables in its environment.
func (j *Job) launch(l lease, env []string) (command, error) {
	k := j.takeSpare()
	if k == nil && !canHelp() {
		return j.startGroup(env)
	}
	if k == nil || k.hasEnded() {
		k.discard()
		var err error
		if k, err = j.startKeeper(); err != nil {
			return nil, err
		}
	}
	k.lease = l
	k.order(message{Env: env, Until: k.until()})
	if standIn != nil {
		// A stopped job keeps its lock. A job that waits must stop, or its command would start after Ctrl-Z.
		k.restore = ignoreStops()
	}
	return k, nil
}

// until returns the end of the lease, or zero if it is unknown. A pause in this function makes the result earlier.
func (k *kept) until() time.Duration {
	if k.lease == nil {
		return 0
	}
	now := monotonic()
	return now + time.Until(k.lease.HeldUntil())
}

// order sends a message that the keeper must act on, even if it was stopped.
func (k *kept) order(m message) {
	_ = k.keeper.Process.Signal(syscall.SIGCONT) // it may have ended
	k.link.send(m)
}

func (k *kept) signal(sig os.Signal) {
	n, toGroup := number(sig)
	k.order(message{Signal: n, ToGroup: toGroup})
}

func (k *kept) wait(ctx context.Context) (int, error) {
	defer k.restore()
	defer k.link.file.Close()
	defer context.AfterFunc(ctx, func() { k.order(message{Lost: true}) })()
	renewing, stop := context.WithCancel(ctx)
	defer stop()
	go k.renew(renewing)

	answer, silent := k.link.receive()
	err := k.keeper.Wait()
	switch {
	case silent != nil && k.keeper.ProcessState == nil:
		return 0, err
	case silent != nil:
		if standIn != nil { // the holder has adopted the processes, and has no other children
			killDescendants(0, nil, func(process) bool { return false }, func(int, syscall.WaitStatus) {})
		}
		return exitStatus(k.keeper.ProcessState.Sys().(syscall.WaitStatus)), nil
	case answer.Error != "":
		return 0, cli.Exit(exitNotExecutable, errors.New(answer.Error))
	case answer.Lost && ctx.Err() == nil:
		return 0, replicated.ErrLost
	}
	return answer.Status, nil
}

// renew tells the keeper the end of the lease, more often as that comes nearer. It also continues a stopped keeper.
func (k *kept) renew(ctx context.Context) {
	for k.lease != nil && cli.Pause(ctx, max(time.Until(k.lease.HeldUntil())/4, lookTime)) == nil {
		k.order(message{Until: k.until()})
	}
}
