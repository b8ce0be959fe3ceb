// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"evensong/internal/testing/testwait"
)

// jobSteps are ways in which a job starts the program "idle". Each step inherits the job's file lock.
var jobSteps = []string{
	`idle &`,
	`timeout 600 idle &`,
	`bash -c 'set -m; idle &' &`,
	`(timeout 600 sh -c 'idle &' &) &`,
	`setsid idle &`, // the last one: it stays if the job ends by itself
}

// An ending ends a job, or takes its lock away.
type ending struct {
	name   string
	signal syscall.Signal // zero: none
	group  bool           // the signal goes to the process group
	cut    bool           // the job loses its connection to the daemons
}

var (
	quickEndings = []ending{
		{name: "by itself"},
		{name: "SIGTERM", signal: syscall.SIGTERM},
		{name: "SIGTERM to the group", signal: syscall.SIGTERM, group: true},
		{name: "SIGINT", signal: syscall.SIGINT}, {name: "SIGINT to the group", signal: syscall.SIGINT, group: true},
		{name: "SIGHUP", signal: syscall.SIGHUP}, {name: "SIGHUP to the group", signal: syscall.SIGHUP, group: true},
		{name: "SIGQUIT", signal: syscall.SIGQUIT}, {name: "SIGUSR1", signal: syscall.SIGUSR1},
	}
	// slowEndings pass the lock on when its lease ends.
	slowEndings = []ending{
		{name: "SIGKILL", signal: syscall.SIGKILL},
		{name: "SIGKILL to the group", signal: syscall.SIGKILL, group: true},
		{name: "partition", cut: true},
		{name: "partition and Ctrl-Z", signal: syscall.SIGTSTP, group: true, cut: true},
		{name: "partition and SIGSTOP to the group", signal: syscall.SIGSTOP, group: true, cut: true},
	}
)

// No process of a job is left when the next job has the lock. The kernel is the judge: each job takes a file lock
// without waiting, and all its processes inherit that. EVENSONG_HANDOVERS=500 is the long form.
func TestLockHandOvers(t *testing.T) {
	t.Parallel()
	total, err := strconv.Atoi(os.Getenv("EVENSONG_HANDOVERS"))
	if err != nil {
		total = 15
	}
	addr := jobDaemon(t, 0)
	// Each slow ending begins a chain of jobs on a lock of its own.
	together(t, slowEndings, func(e ending) string { return e.name }, func(t *testing.T, first ending) {
		chain := slices.Index(slowEndings, first)
		random := rand.New(rand.NewPCG(uint64(total), uint64(chain)))
		lock, file := fmt.Sprint("chain", chain), filepath.Join(t.TempDir(), "work")
		holder := startHandOverJob(t, addr, lock, file, first, random)
		holder.awaitWork(t, nil)
		for range total / len(slowEndings) {
			end := quickEndings[random.IntN(len(quickEndings))]
			if random.IntN(10) == 0 && total > 15 {
				end = slowEndings[random.IntN(len(slowEndings))]
			}
			next := startHandOverJob(t, addr, lock, file, end, random)
			testwait.Until(t, func() bool {
				var out strings.Builder
				run([]string{"evensong", "kv", "list", "-s", addr, "lock:" + lock}, nil, &out, io.Discard)
				return next.hadTurn() || strings.Contains(out.String(), fmt.Sprintf("process %d ", next.Process.Pid))
			}, "the next job waits")
			holder.end()
			next.awaitWork(t, holder)
			holder.close()
			holder = next
		}
	})
}

// A handOverJob is "evensong lock" with a script that runs until its ending.
type handOverJob struct {
	*exec.Cmd
	ending ending
	script string
	cut    func() // the connection
}

func startHandOverJob(t *testing.T, addr, lock, file string, e ending, random *rand.Rand) *handOverJob {
	steps := jobSteps
	if e.signal == 0 && !e.cut {
		steps = steps[:len(steps)-1]
	}
	j := &handOverJob{ending: e, script: "exec 9>>$1; flock -n 9 || : >overlap\n"}
	if e.signal == syscall.SIGKILL || e.cut && random.IntN(2) == 0 {
		j.script += "trap '' TERM\n"
	}
	j.script += steps[random.IntN(len(steps))] + "\n" + steps[1+random.IntN(len(steps)-1)] + "\nawait return"
	addr, j.cut = cuttable(t, addr)
	j.Cmd = jobShell(t, addr, "", "-c", `ulimit -c 0; exec evensong lock "$@" 2>errors`,
		"-", lock, "--", "sh", "-c", j.script, "-", file)
	j.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // the system does not stop the group of a session's leader
	if err := j.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(j.close)
	return j
}

func (j *handOverJob) has(file string) bool {
	_, err := os.Stat(filepath.Join(j.Dir, file))
	return err == nil
}

// hadTurn reports whether the job has begun to work, or has lost the lock before: a busy machine can stall the daemon.
func (j *handOverJob) hadTurn() bool {
	return j.has("ready") || strings.Contains(j.describe(), "was lost")
}

// describe returns the job's ending, script, state and errors. j may be nil.
func (j *handOverJob) describe() string {
	if j == nil {
		return ""
	}
	said, _ := os.ReadFile(filepath.Join(j.Dir, "errors"))
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", j.Process.Pid))
	return fmt.Sprintf("\nending: %s\n%s\nprocess: %.30s\nerrors: %s", j.ending.name, j.script, stat, said)
}

// awaitWork waits until the job works, which it must do alone.
func (j *handOverJob) awaitWork(t *testing.T, before *handOverJob) {
	testwait.Until(t, j.hadTurn, "the job begins", j.describe, before.describe)
	if !j.has("ready") {
		t.Log("a job has lost its lock before it began")
	}
	if j.has("overlap") {
		t.Fatalf("two jobs at work after this one:%s", before.describe())
	}
}

// end applies the ending. The process has not been waited for, so its number is still that of this job.
func (j *handOverJob) end() {
	e, pid := j.ending, j.Process.Pid
	if e.group {
		pid = -pid
	}
	if e.signal != 0 {
		_ = syscall.Kill(pid, e.signal)
	}
	if e.cut {
		j.cut()
	} else if e.signal == 0 {
		_ = os.WriteFile(filepath.Join(j.Dir, "return"), nil, 0o644)
	}
}

func (j *handOverJob) close() {
	if j.ProcessState == nil {
		_ = syscall.Kill(-j.Process.Pid, syscall.SIGKILL)
		_ = j.Wait()
		j.cut()
	}
}

// cuttable returns another address of a daemon, and a function that cuts all connections through it forever.
func cuttable(t *testing.T, addr string) (string, func()) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			defer near.Close()
			far, err := net.Dial("tcp", addr)
			if err != nil {
				return
			}
			defer far.Close()
			pass := func(to, from net.Conn) {
				_, _ = io.Copy(to, from)
				to.Close()
			}
			go pass(near, far)
			go pass(far, near)
		}
	}()
	return l.Addr().String(), func() { l.Close() }
}
