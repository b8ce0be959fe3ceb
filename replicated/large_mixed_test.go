// SPDX-License-Identifier: Apache-2.0

//go:build unix

package replicated_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"evensong/daemon"
	"evensong/internal/proto/update"
	"evensong/internal/testing/interop"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testrelease"
	"evensong/internal/testing/testwait"
	"evensong/replicated"
)

// A running released program prevents a large operation. One that starts later applies it, and reads a large value.
func TestLargeWritesWithReleasedProgram(t *testing.T) {
	testlong.Test(t, "releases from the history")
	testrelease.Run(t, testrelease.Since(testrelease.WithData), func(t *testing.T, commit string) {
		testrelease.Mix(t, commit)
		released := testrelease.Program(t, commit, "testdata/large")
		daemons, addresses := interop.Cluster(t, 1)
		u := largeUserAt(t, daemons[0])
		old := oddProgram{startContender(testwait.Context(t), t, released, addresses[0])}
		old.want("show", "0 0")
		_, err := u.machine.Do(t.Context(), textOf(2<<20))
		u.want(err, "has Evensong 0.7.0 or older")
		u.want(u.files.Put(t.Context(), "file", textOf(update.MaxValue)), "")
		old.want("show", "10485758 0")
		old.stop()

		testwait.Until(t, func() bool {
			_, err = u.machine.Do(t.Context(), textOf(update.MaxValue))
			return err == nil
		}, "the end of the released program's entry")
		old = oddProgram{startContender(testwait.Context(t), t, released, addresses[0])}
		old.want("show", "10485758 10485758")
		old.stop()
	})
}

// The same holds for stores. An operation above LogBytes also reaches a member by a transfer.
func TestLargeOperationWithReleasedStore(t *testing.T) {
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
	a := c.start("a", false, c.list)
	for _, p := range []*mixedStore{a, c.start("b", false, c.list), c.start("c", true, c.list)} {
		c.expect(p, "ready")
	}
	c.send(a, "large")
	if refusal := c.read(a); !strings.Contains(refusal, "the program c has Evensong 0.7.0") {
		t.Fatalf("Do returns %s", refusal)
	}
	c.stop("c")
	for _, isOld := range []bool{false, true} {
		testwait.Until(t, func() bool {
			c.send(a, "large")
			return c.read(a) == "<nil>"
		}, "the end of the released program's entry")
		c.operations = append(c.operations, "large")
		c.write(a, 50)
		c.expect(a, "done")
		c.expect(c.start("c", isOld, c.list), "ready")
		c.wantOperations()
		c.stop("c")
	}
	c.stop("a")
	c.stop("b")
}

// Each refusal on the way from 0.7.0 to rules 6 names the next step. So do those of a daemon with low limits.
func TestLargeWritesAcrossUpgrade(t *testing.T) {
	testlong.Test(t, "releases from the history")
	testrelease.Mix(t, testrelease.WithTCP)
	today := testrelease.Build(t, "./cmd/evensong")
	d := testcluster.New(t, testrelease.Program(t, testrelease.WithTCP, testrelease.Daemon), "a").Daemons[0]
	d.Args = append(d.Args, "--listen", d.Addr, "--bind", d.Addr, "--data-voters", "a")
	d.Start()
	var space *replicated.Space
	testwait.Until(t, func() bool {
		space, _ = replicated.Open(t.Context(), d.Addr, "large")
		return space != nil
	}, "the released daemon")
	u := newLargeUser(t, space)
	for _, size := range []int{update.MaxSmallValue + 1, 2 << 20} {
		u.write(size, "version 6; upgrade the daemons")
	}
	d.Kill()
	d.Args[0] = today
	d.Start()
	testwait.Until(t, func() bool { return u.files.Put(t.Context(), "small", "") == nil }, "the new daemon")
	for _, size := range []int{update.MaxSmallValue + 1, 2 << 20} {
		u.write(size, `version 6; when all daemons run this release, run "evensong data upgrade"`)
	}
	var backup strings.Builder
	source := testdaemon.OnSockets(t).Start(daemon.Config{Voters: []string{"d"}})
	largeUserAt(t, source).write(2<<20, "")
	u.want(source.Export(t.Context(), &backup, daemon.ExportOptions{}), "")
	u.want(testcluster.Run(backup.String(), today, "data", "import", "-s", d.Addr), "need data format version 6")
	u.want(testcluster.Run("", today, "data", "upgrade", "--yes", "--admin", d.Admin), "")
	u.write(update.MaxValue, "")
	u.wantOnce(update.MaxValue)

	for refusal, args := range map[string][]string{
		"raise its max-message":    append(slices.Clone(d.Args), "--max-message", "1MiB"),
		"give each daemon 512 MiB": append([]string{"env", "GOMEMLIMIT=256MiB"}, d.Args...),
	} {
		d.Kill()
		d.Args = args
		d.Start()
		testwait.Until(t, func() bool { return u.files.Put(t.Context(), "small", "") == nil }, "the restarted daemon")
		u.write(6<<20, refusal)
		u.wantOnce(update.MaxValue)
	}
}
