// SPDX-License-Identifier: Apache-2.0

//go:build unix

package replicated_test

import (
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"evensong/daemon"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testrelease"
	"evensong/internal/testing/testwait"
)

// A running program of 0.7.0 prevents a restore. One that was paused meanwhile never serves the replaced state.
func TestRestoreWithRelease(t *testing.T) {
	testlong.Test(t, "releases from the history")
	testrelease.Mix(t, testrelease.WithTCP)
	c := &mixedStores{
		T: t, random: rand.New(rand.NewPCG(1, 0)), dir: t.TempDir(), list: []string{"a", "b", "c"},
		running: map[string]*mixedStore{}, addresses: map[string]string{},
		programs: map[bool]string{
			true:  testrelease.Program(t, testrelease.WithTCP, "testdata/member"),
			false: testrelease.Build(t, "./replicated/testdata/member"),
		},
	}
	c.daemon = testdaemon.OnSockets(t).Start(daemon.Config{Voters: []string{"d"}, StateDir: t.TempDir()})
	a, b := c.start("a", false, c.list), c.start("b", false, c.list)
	old := c.start("c", true, c.list)
	for _, p := range []*mixedStore{a, b, old} {
		c.expect(p, "ready")
	}
	c.fill()
	file, saved := filepath.Join(c.dir, "backup"), slices.Clone(c.operations)
	c.send(a, "backup "+file)
	c.expect(a, "<nil>")
	c.fill()
	c.send(b, "restore "+file)
	if refusal := c.read(b); !strings.Contains(refusal, `the program of "c" has Evensong 0.7.0`) {
		t.Fatalf("Restore returns %s", refusal)
	}
	c.wantOperations()

	c.check(old.cmd.Process.Signal(syscall.SIGSTOP))
	testwait.Until(t, func() bool {
		status, err := c.daemon.Status(t.Context())
		return err == nil && slices.Contains(status.DiskMachines[0].Absent, "c")
	}, "the end of the paused program's lease")
	c.send(b, "restore "+file)
	c.expect(b, "<nil>")
	c.operations = saved
	c.send(old, "list")
	c.check(old.cmd.Process.Signal(syscall.SIGCONT))
	defer old.limit().Stop()
	if old.out.Scan() {
		t.Fatalf("the program of 0.7.0 serves %q", old.out.Text())
	}
	_ = old.cmd.Wait() // it reports that the copy has stopped
	c.expect(c.start("c", true, c.list), "ready")
	c.wantOperations()
	c.fill()
	c.wantOperations()
	for _, name := range c.list {
		c.stop(name)
	}
}
