// SPDX-License-Identifier: Apache-2.0

package lock

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"testing"
	"time"

	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// Only descendants count, also when a process number has been reused.
func TestBelow(t *testing.T) {
	p := func(pid, parent int, began uint64) process {
		return process{identity: identity{pid, began}, parent: parent}
	}
	zombie := p(14, 10, 6)
	zombie.dead = true
	all := []process{p(1, 0, 0), p(9, 1, 5), p(10, 9, 5), p(11, 9, 6), p(12, 10, 5), p(3, 12, 7), p(13, 12, 4), zombie}
	var got []int
	for _, p := range below(10, all) {
		got = append(got, p.pid)
	}
	if !slices.Equal(got, []int{12, 3}) || below(77, all) != nil || below(0, all) != nil {
		t.Error(got, below(77, all), below(0, all))
	}
}

// A process cannot choose its parent by its name.
func TestParseStat(t *testing.T) {
	const stat = "7 (a) S 1 1 1\n) T 4 5 6 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 99 0 0 0 0 0 0 0 0 0 0 16384 0"
	p, ok := parseStat(7, []byte(stat))
	want := process{identity: identity{7, 99}, parent: 4, group: 5, session: 6, stopped: true, ignored: 1 << 14}
	if !ok || p != want || !p.ignores(syscall.SIGTERM) {
		t.Errorf("%+v, %v", p, ok)
	}
	_, ok = parseStat(7, []byte(stat[:40]))
	if ok {
		t.Error("a part of the file is accepted")
	}
}

type fixedLease time.Time

func (l fixedLease) HeldUntil() time.Time { return time.Time(l) }

// The keeper ends the command with the lease, even if the holder does not notice.
func TestKeeperKnowsLease(t *testing.T) {
	for _, rest := range []time.Duration{-time.Second, 200 * time.Millisecond} {
		j := Job{Command: []string{"sleep", "60"}, killTime: time.Hour}
		c, err := j.launch(fixedLease(time.Now().Add(rest)), nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.wait(t.Context()); !errors.Is(err, replicated.ErrLost) {
			t.Error(rest, err)
		}
	}
}

// A renewedLease always has this time left.
type renewedLease time.Duration

func (l renewedLease) HeldUntil() time.Time { return time.Now().Add(time.Duration(l)) }

// The holder continues a stopped keeper, which would otherwise miss the end of the command and of the lease.
func TestStoppedKeeper(t *testing.T) {
	j := Job{Command: []string{"sh", "-c", "kill -STOP $PPID; exit 3"}, killTime: time.Hour}
	c, err := j.launch(renewedLease(8*time.Second), nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx := testwait.Context(t)
	status, err := c.wait(ctx)
	if status != 3 || err != nil || ctx.Err() != nil {
		t.Error(status, err, ctx.Err())
	}
}

// A command that works on after a signal ends by itself, so its detached server stays. A slow shutdown is different.
func TestServerAfterSignal(t *testing.T) {
	needDefaultSignals(t, "setsid")
	// The server answers a line of input. The command ends 2 s after the signal.
	const script = `trap "sleep 2; exit" INT TERM; exec 3<&0
		setsid sh -c 'echo ready; read line <&3 && echo alive' & wait`
	for _, c := range []struct {
		sig      syscall.Signal
		killTime time.Duration
		want     string
	}{
		{syscall.SIGINT, time.Second, "alive"},
		{syscall.SIGTERM, 50 * time.Millisecond, "alive"},
		{syscall.SIGTERM, time.Second, ""},
	} {
		stdin, in := pipe(t)
		out, stdout := pipe(t)
		command := []string{"env", "--default-signal", "sh", "-c", script}
		j := Job{Command: command, Stdin: stdin, Stdout: stdout, killTime: c.killTime}
		job, err := j.launch(nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		stdout.Close()
		lines := bufio.NewScanner(out)
		lines.Scan()
		job.signal(c.sig)
		_, err = job.wait(testwait.Context(t))
		fmt.Fprintln(in)
		lines.Scan()
		if err != nil || lines.Err() != nil || lines.Text() != c.want {
			t.Errorf("%+v: the server says %q; %v, %v", c, lines.Text(), err, lines.Err())
		}
	}
}

// needDefaultSignals skips a test unless env can reset the actions for signals, and the programs exist.
func needDefaultSignals(t *testing.T, programs ...string) {
	t.Helper()
	if err := exec.Command("env", "--default-signal", "true").Run(); err != nil {
		t.Skip("It needs GNU's env --default-signal: ", err)
	}
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip("It needs another program: ", err)
		}
	}
}

// pipe returns a pipe that closes with the test.
func pipe(t *testing.T) (r, w *os.File) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		r.Close()
		w.Close()
	})
	_ = r.SetReadDeadline(time.Now().Add(time.Minute))
	return r, w
}

// Without a keeper, the process group of a command ends with the lock, and so does a stopped process.
func TestProcessGroup(t *testing.T) {
	r, w := pipe(t) // open for writing as long as a process lives
	j := Job{Command: []string{"sh", "-c", `trap "" TERM; sleep 60 & echo; kill -STOP $$; wait`}, Stdout: w}
	c, err := j.startGroup(nil)
	if err != nil {
		t.Fatal(err)
	}
	w.Close()
	out := bufio.NewScanner(r)
	out.Scan()
	lost, lose := context.WithCancel(t.Context())
	lose()
	status, err := c.wait(lost)
	if status != 128+9 || err != nil || out.Scan() || out.Err() != nil {
		t.Error(status, err, out.Err())
	}
}

// A server that survives SIGHUP or SIGQUIT gets SIGTERM when it loses the lead, and starts again.
func TestElectAfterReload(t *testing.T) {
	needDefaultSignals(t)
	const server = `[ $` + TokenVariable + ` = 2 ] && exit
		trap "echo reloaded" HUP QUIT; echo ready; while :; do sleep .02; done`
	for _, sig := range []os.Signal{syscall.SIGHUP, syscall.SIGQUIT} {
		s, signals, lines := &space{}, make(chan os.Signal, 1), 0
		o := &output{ready: func() {
			lines++
			if lines == 1 {
				signals <- sig
			} else {
				s.cancel()
			}
		}}
		command := []string{"env", "--default-signal", "sh", "-c", server}
		j := Job{Elect: true, Command: command, Stdout: o, Signals: signals}
		if err := j.Run(t.Context(), s); err != nil || s.calls != 2 {
			t.Error(sig, err, s.calls)
		}
	}
}
