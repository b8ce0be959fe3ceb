// SPDX-License-Identifier: Apache-2.0

package replicated_test

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"evensong/daemon"
	"evensong/internal/testing/interop"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testrelease"
	"evensong/internal/testing/testwait"
)

// Programs of a release and of this source open each other's snapshots, and run side by side.
func TestSnapshotsWithRelease(t *testing.T) {
	testlong.Test(t, "releases from the history")
	today := testrelease.Build(t, "./replicated/testdata/odd")
	run := func(t *testing.T, commit string, story func(*oddCluster)) {
		released := testrelease.Program(t, commit, "testdata/odd")
		daemons, addresses := interop.Cluster(t, 1)
		story(&oddCluster{t, daemons[0], addresses[0], released, today})
	}
	testrelease.RunAtOnce(t, testrelease.Since(testrelease.WithData), func(t *testing.T, commit string) {
		for name, story := range storiesOf(commit) {
			t.Run(name, func(t *testing.T) { run(t, commit, story) })
		}
	})
}

// storiesOf returns the stories that apply to a release. Releases before 0.5.0 know no side tables and no streams.
func storiesOf(commit string) map[string]func(*oddCluster) {
	stories := map[string]func(*oddCluster){}
	if slices.Contains(testrelease.Since(testrelease.WithLevel), commit) {
		stories["from the release"] = func(c *oddCluster) { c.passTables(c.released, c.today) }
		stories["to the release"] = func(c *oddCluster) { c.passTables(c.today, c.released) }
		stories["streams"] = func(c *oddCluster) { c.gainsFreeze("freeze") }
		stories["results"] = func(c *oddCluster) { c.results(true) }
	} else {
		stories["cut string"] = (*oddCluster).storedCutString
	}
	if commit == testrelease.WithSlots {
		stories["side table"] = (*oddCluster).sideTable
		stories["new form"] = (*oddCluster).newForm
		stories["results"] = func(c *oddCluster) { c.results(false) }
	}
	if slices.Contains(testrelease.Since(testrelease.WithSlots), commit) {
		stories["JSON gains Freeze"] = func(c *oddCluster) { c.gainsFreeze("json") }
		stories["custom gains Freeze"] = func(c *oddCluster) { c.gainsFreeze("custom") }
	}
	return stories
}

// One program writes a side table with a patch, and then one with the whole state. The other program opens both.
func (c *oddCluster) passTables(writer, reader string) {
	p := c.start(writer, "json")
	p.want("share", "done")
	p.want("cut", "caf.")
	c.snapshot(p)
	c.once(reader, "run", "1")
	p.want("nan", "done")
	c.snapshot(p)
	p.stop()
	c.once(reader, "run", "2")
	c.once(reader, "show", `"caf\\xc3" NaN`)
}

// A release has stored a snapshot that it cannot open itself.
func (c *oddCluster) storedCutString() {
	old := c.start(c.released, "json")
	old.want("count", "1")
	old.want("cut", "caf.")
	c.snapshot(old)
	old.stop()
	p := c.start(c.today, "json")
	p.want("count", "2")
	p.want("show", `"caf\\ufffd" 0`)
}

// The release ignores a side table, and its import drops it.
func (c *oddCluster) sideTable() {
	p := c.start(c.today, "json")
	p.want("share", "done")
	p.want("count", "1")
	backup := c.snapshot(p)
	p.stop()
	c.once(c.released, "count", "2")
	c.once(c.today, "run", "1")
	c.importWithRelease(backup)
	c.once(c.released, "count", "2")
	c.once(c.today, "run", "0")
	c.importToday(backup)
	c.once(c.today, "run", "1")
}

// The release refuses a state that it cannot restore. After its import, so does this source.
func (c *oddCluster) newForm() {
	p := c.start(c.today, "json")
	p.want("nan", "done")
	backup := c.snapshot(p)
	p.stop()
	c.once(c.released, "show", "open: .*restore a snapshot.*")
	c.once(c.today, "show", `"" NaN`)
	c.importWithRelease(backup)
	c.once(c.today, "show", "open: .*import.*")
	c.importToday(backup)
	c.once(c.today, "show", `"" NaN`)
}

// Each operation carries the sum of its sender's results, and a copy with another sum stops. So does a copy whose state
// has another hash than a snapshot. isLossless says that the release returns the same results as this source.
func (c *oddCluster) results(isLossless bool) {
	old := c.start(c.released, "json")
	old.want("share", "done")
	p := c.start(c.today, "json") // it must not prefer a snapshot without the shared pointer
	for _, x := range []struct{ operation, today, released string }{
		{"refuse", "refused", `map\[\]`},
		{"wrap", "wrapped: EOF", `map\[\]`},
		{"cut", "caf.", "caf."},
		{"infinite", ".*Inf.*", "error: .*Inf"},
	} {
		if isLossless {
			x.released = x.today
		}
		p.want(x.operation, x.today)
		old.want(x.operation, x.released)
	}
	c.snapshot(p)
	c.snapshot(old)
	p.want("run", "1")
	old.want("run", "2")
}

// Each side writes a snapshot beside a running copy of the other, and new copies of both open it.
func (c *oddCluster) gainsFreeze(form string) {
	var all []oddProgram
	count := 0
	for round := range 3 {
		all = append(all, c.start(c.released, form), c.start(c.today, "freeze"))
		for _, p := range all {
			count++
			p.want("count", strconv.Itoa(count))
		}
		if round < 2 {
			c.snapshot(all[round])
		}
	}
}

// oddCluster has a daemon, and both builds of testdata/odd.
type oddCluster struct {
	t               *testing.T
	daemon          *daemon.Daemon
	address         string
	released, today string
}

func (c *oddCluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *oddCluster) start(program, form string) oddProgram {
	return oddProgram{startContender(testwait.Context(c.t), c.t, program, c.address, form)}
}

// once runs a program for one operation.
func (c *oddCluster) once(program, operation, pattern string) {
	c.t.Helper()
	p := c.start(program, "json")
	p.want(operation, pattern)
	p.stop()
}

// snapshot lets a program replace the log by a snapshot, and returns an export.
func (c *oddCluster) snapshot(p oddProgram) string {
	c.t.Helper()
	p.want("pad", "done")
	p.want("pad", "done")
	var backup strings.Builder
	testwait.Until(c.t, func() bool {
		backup.Reset()
		c.check(c.daemon.Export(c.t.Context(), &backup, daemon.ExportOptions{}))
		return backup.Len() < 100_000
	}, "a snapshot")
	return backup.String()
}

func (c *oddCluster) importWithRelease(backup string) {
	c.t.Helper()
	command := testrelease.Program(c.t, testrelease.WithSlots, testrelease.Daemon)
	c.check(testcluster.Run(backup, command, "data", "import", "--replace", "-s", c.address))
}

func (c *oddCluster) importToday(backup string) {
	c.t.Helper()
	c.check(c.daemon.Import(c.t.Context(), strings.NewReader(backup), daemon.ImportOptions{Replace: true}))
}

// oddProgram is a process of testdata/odd.
type oddProgram struct{ *contender }

// want does an operation, whose whole result must match a regular expression.
func (p oddProgram) want(operation, pattern string) {
	p.t.Helper()
	var got string
	_, err := fmt.Fprintln(p.in, operation)
	if err == nil {
		_, err = fmt.Fscanf(p.out, "%q\n", &got)
	}
	if err != nil || !regexp.MustCompile("^"+pattern+"$").MatchString(got) {
		p.t.Fatalf("%s returns %q, want %s: %v", operation, got, pattern, err)
	}
}

func (p oddProgram) stop() {
	p.t.Helper()
	err := errors.Join(p.in.Close(), p.cmd.Wait())
	if err != nil {
		p.t.Fatal(err)
	}
}
