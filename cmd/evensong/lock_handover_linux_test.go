// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"evensong/internal/testing/testlong"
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
	split  bool           // the job's daemon loses its connection to the other daemons
}

func (e ending) byItself() bool { return e.signal == 0 && !e.cut && !e.split }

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
		{name: "partition of daemons", split: true},
		{name: "partition of daemons and SIGSTOP to the group", signal: syscall.SIGSTOP, group: true, split: true},
	}
)

// No process of a job is left when the next job has the lock. The kernel is the judge: each job takes a file lock
// without waiting, and all its processes inherit that. EVENSONG_HANDOVERS=500 makes more hand-overs.
func TestLockHandOvers(t *testing.T) {
	testlong.Test(t, "bash, flock and seven clusters")
	needJobShell(t)
	t.Parallel()
	total, err := strconv.Atoi(os.Getenv("EVENSONG_HANDOVERS"))
	if err != nil {
		total = quickHandOvers
	}
	var count handOverCounts
	stalls := watchStalls(t.Context())
	// Each slow ending begins a chain of jobs, with daemons of its own.
	together(t, slowEndings, func(e ending) string { return e.name }, func(t *testing.T, first ending) {
		runChain(t, first, total, &count, stalls)
	})
	all, worked := count.all.Load(), count.worked.Load()
	t.Logf("%d hand-overs, %d between working jobs; of those, %d by partitions of daemons and %d by cut connections",
		all, worked, count.splits.Load(), count.cuts.Load())
	if worked*3 < all*2 {
		t.Error("too many jobs have lost the lock before their ending: two thirds of the hand-overs must count")
	}
}

// quickHandOvers is the default size of the test. In it, only the first ending of a chain is slow.
const quickHandOvers = 21

// handOverCounts counts all hand-overs, and those from a working job to a job that began to work.
type handOverCounts struct{ all, worked, splits, cuts atomic.Int64 }

// runChain makes its share of the hand-overs. Each job waits at another daemon than its predecessor.
//
// A stall of the machine can take the lock from a job before its ending. Such a hand-over says nothing about the
// program, so the chain repeats that ending and counts only the repetition.
func runChain(t *testing.T, first ending, total int, count *handOverCounts, stalls *stallWatch) {
	c, slow := newJobCluster(t), slowEndings
	if c.enter == nil {
		if first.split {
			t.Skip("no partitions between daemons")
		}
		slow = slices.DeleteFunc(slices.Clone(slow), func(e ending) bool { return e.split })
	}
	chain := slices.Index(slowEndings, first)
	random := rand.New(rand.NewPCG(uint64(total), uint64(chain)))
	file := filepath.Join(t.TempDir(), "work")
	stallsBeforeHolder := stalls.count()
	holder := startHandOverJob(c, chain%len(c.addrs), file, first, random)
	holder.awaitWork(t, nil)
	var missed []ending
	isPlanned := chain < total // the hand-over from the holder belongs to the share
	deadline := testwait.Deadline()
	for i := chain; isPlanned || len(missed) > 0; i += len(slowEndings) {
		end := quickEndings[random.IntN(len(quickEndings))]
		if random.IntN(4) == 0 && total > quickHandOvers {
			end = slow[random.IntN(len(slow))]
		}
		isNextPlanned := i+len(slowEndings) < total
		if len(missed) > 0 && !isNextPlanned {
			end = missed[0]
			missed = missed[1:]
			isNextPlanned = true
		}
		stallsBeforeNext := stalls.count()
		next := startHandOverJob(c, (holder.daemon+1+random.IntN(2))%len(c.addrs), file, end, random)
		testwait.Until(t, func() bool {
			waiters := c.list(next.daemon, "lock:work")
			return next.hadTurn() || strings.Contains(waiters, fmt.Sprintf("process %d ", next.Process.Pid))
		}, "the next job waits", next.describe)
		working := holder.has("ready") && !holder.lost()
		holder.end(c)
		next.awaitWork(t, holder)
		worked := working && next.has("ready")
		switch {
		case !isPlanned: // this hand-over only starts the job for a repetition
		case worked || stalls.count() == stallsBeforeHolder:
			count.add(holder.ending, worked)
			deadline = testwait.Deadline()
		case time.Now().Before(deadline):
			t.Logf("a stall has spoiled the ending %q", holder.ending.name)
			missed = append(missed, holder.ending)
		default:
			t.Fatalf("stalls have spoiled each hand-over for a minute:%s%s", holder.describe(), next.describe())
		}
		if holder.ending.split {
			c.heal()
		}
		holder.close()
		holder = next
		isPlanned = isNextPlanned
		stallsBeforeHolder = stallsBeforeNext
	}
}

func (c *handOverCounts) add(e ending, worked bool) {
	c.all.Add(1)
	if !worked {
		return
	}
	c.worked.Add(1)
	if e.split {
		c.splits.Add(1)
	} else if e.cut {
		c.cuts.Add(1)
	}
}

// A handOverJob is "evensong lock" with a script that runs until its ending.
type handOverJob struct {
	*exec.Cmd
	ending ending
	daemon int
	script string
	cut    func() // the connection
}

func startHandOverJob(c *jobCluster, daemon int, file string, e ending, random *rand.Rand) *handOverJob {
	t, steps := c.t, jobSteps
	if e.byItself() {
		steps = steps[:len(steps)-1]
	}
	j := &handOverJob{ending: e, daemon: daemon, script: "exec 9>>$1; flock -n 9 || : >overlap\n"}
	if e.signal == syscall.SIGKILL || (e.cut || e.split) && random.IntN(2) == 0 {
		j.script += "trap '' TERM\n"
	}
	j.script += steps[random.IntN(len(steps))] + "\n" + steps[1+random.IntN(len(steps)-1)] + "\nawait return"
	addr, cut := c.cuttable(daemon)
	j.cut = cut
	j.Cmd = jobShell(t, addr, "", slices.Concat([]string{"-c", `ulimit -c 0; exec "$@" 2>errors`, "-"}, c.enter,
		[]string{"evensong", "lock", "--timeout", "1m", "work", "--", "sh", "-c", j.script, "-", file})...)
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
func (j *handOverJob) hadTurn() bool { return j.has("ready") || j.lost() }

func (j *handOverJob) lost() bool { return strings.Contains(j.describe(), "was lost") }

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
func (j *handOverJob) end(c *jobCluster) {
	e, pid := j.ending, j.Process.Pid
	if e.group {
		pid = -pid
	}
	if e.signal != 0 {
		_ = syscall.Kill(pid, e.signal)
	}
	switch {
	case e.cut:
		j.cut()
	case e.split:
		c.isolate(j.daemon)
	case e.byItself():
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
