// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// holdLock starts a job that ignores SIGTERM, and returns when it has the lock. All its processes hold the file lock
// of the same name.
func (o *operator) holdLock(d *daemon, bin, name string) *exec.Cmd {
	o.t.Helper()
	const script = `exec 9>"$0"; flock 9; trap '' TERM; echo; sleep 90`
	job := exec.CommandContext(o.ctx, bin, "lock", "-s", "unix:"+d.socket(), name, "--",
		"sh", "-c", script, filepath.Join(o.dir, name))
	job.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if _, err := o.spawn(job).out.ReadByte(); err != nil {
		o.t.Fatal("the job did not start: ", err)
	}
	return job
}

// After a break, the next job does not begin while a process of the last one is left. The kernel is the judge.
func TestBreak(t *testing.T) {
	t.Parallel()
	programs := map[string]string{"running": setup.binary, "stopped": setup.binary, "previous": previous(t)}
	o := newOperator(t, 3, "")
	a, b := o.daemons[0], o.daemons[1]
	for name, bin := range programs {
		job := o.holdLock(a, bin, name)
		if name == "stopped" { // only the process that has the lock stops; the job works on
			holder := o.childOf(job.Process.Pid)
			_ = syscall.Kill(holder, syscall.SIGSTOP)
			defer func() { _ = syscall.Kill(holder, syscall.SIGCONT) }()
		}
		if out, err := o.run(b, "lock --break "+name); err != nil || !strings.Contains(out, "passes on in about") {
			t.Errorf("%s: %v: %s", name, err, out)
		}
		if out, err := o.run(b, "lock "+name, "--", "flock", "-n", filepath.Join(o.dir, name), "true"); err != nil {
			t.Errorf("%s: the last job still works: %v %s", name, err, out)
		}
	}
}

// childOf returns the only child of a process.
func (o *operator) childOf(parent int) int {
	o.t.Helper()
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", parent))
	for _, list := range lists {
		text, _ := os.ReadFile(list)
		if pid, err := strconv.Atoi(strings.TrimSpace(string(text))); err == nil {
			return pid
		}
	}
	o.t.Fatalf("process %d has no single child", parent)
	return 0
}
