// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"evensong/internal/testing/testrelease"
)

// Times to live, deletes of many keys and breaks are refused with the name of a daemon of 0.1.0, and work without it.
func TestNewCallsBesideRelease(t *testing.T) {
	t.Parallel()
	old := released(t, testrelease.WithData)
	o := newOperator(t, 3, old)
	a, c := o.daemons[0], o.daemons[2]
	replace := func(d *daemon) {
		o.stop(d)
		d.bin = ""
		d.start()
		o.whole()
	}
	o.until(a, "", "kv put lock:backup/note paused")
	o.until(a, "", "kv put cfg/app/name n")
	replace(a)
	replace(o.daemons[1])
	o.holdLock(a, setup.binary, "report")

	calls := []string{"kv put --ttl 1h cfg/ttl 1", "kv delete --prefix cfg/app/", "kv delete --map none", "lock --break report"}
	namesOld := regexp.MustCompile(`\b` + c.name + `\b.*older release|older release.*\b` + c.name + `\b`)
	for _, call := range calls {
		for _, d := range []*daemon{a, c} {
			if out := o.until(d, "older release", call); !namesOld.MatchString(out) {
				t.Errorf("%s at %s: %s", call, d.name, out)
			}
		}
	}
	o.until(c, "ends with its program", "kv delete lock:report/any")
	o.until(c, "app/name = n synced", "kv watch --prefix --synced --count 2 cfg/app/")
	o.until(a, "blocked by a permanent entry", "locks")
	before, after := filepath.Join(o.dir, "before"), filepath.Join(o.dir, "after")
	o.until(c, "exported 2 entries", "data export -f "+before)
	o.until(c, "imported 2 entries", "data import --space old "+before)
	o.until(a, "imported 2 entries", "data import --space mixed "+before)

	replace(c)
	o.until(a, "you can go back to release 0.1.0", "status")
	for _, call := range calls {
		o.until(c, "", call)
	}
	o.until(a, "you can go back to release 0.2.0", "status") // the calls need rules 2
	o.until(a, "imported 2 entries", "data import --space new "+before)
	o.until(a, "deleted the permanent entry", "lock --break backup")
	o.until(a, "", "data export -f "+after)
	o.until(a, "", "data export --space new -f "+before)
	o.bin = old
	o.until(a, `its format is "evensong data 2"`, "data import "+after)
	o.until(a, "2 entries did not differ", "data import "+before)
	o.until(a, "export it with a newer evensong command", "data export")
}

// holdLock starts a job that ignores SIGTERM, and returns when it has the lock. All its processes hold the file lock
// of the same name.
func (o *operator) holdLock(d *daemon, bin, name string) *exec.Cmd {
	o.t.Helper()
	const script = `exec 9>"$0"; flock 9; trap '' TERM; echo; sleep 90`
	job := exec.CommandContext(o.ctx, bin, "lock", "-s", "unix:"+d.socket(), name, "--",
		"sh", "-c", script, filepath.Join(o.dir, name))
	job.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out, err := job.StdoutPipe()
	if err == nil {
		err = job.Start()
	}
	if err != nil {
		o.t.Fatal(err)
	}
	o.t.Cleanup(func() { _ = job.Wait() }) // the context has killed it
	if _, err := out.Read(make([]byte, 1)); err != nil {
		o.t.Fatal("the job did not start: ", err)
	}
	return job
}

// After a break, the next job does not begin while a process of the last one is left. The kernel is the judge.
func TestBreak(t *testing.T) {
	t.Parallel()
	programs := map[string]string{"running": setup.binary, "stopped": setup.binary}
	for _, commit := range testrelease.Mixed(t, testrelease.Since(testrelease.WithData)) {
		programs[commit[:8]] = released(t, commit)
	}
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
