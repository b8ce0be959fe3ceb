// SPDX-License-Identifier: Apache-2.0

package python_test

import (
	"bufio"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"evensong/internal/testing/interop"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testrelease"
)

// TestMixed has this client take turns with the client of a release, and use the daemon of that release. The release's
// own tests of replicated data run at daemons of this source.
func TestMixed(t *testing.T) {
	testlong.Test(t, "releases from the history")
	interpreter(t)
	releases := map[string]struct{ module, atOldDaemon, ownTests string }{
		testrelease.WithData:  {"evensong.py", "mixed.TestOldDaemon", "test_evensong.TestData"},
		testrelease.WithEtcd:  {"evensong", "test_space.TestSpace test_ranges", "test_space test_ranges test_etcd"},
		testrelease.WithUsers: {"evensong", "test_space.TestSpace test_ranges", "test_space test_ranges test_etcd"},
		testrelease.WithSlots: {"evensong", "test_space.TestSpace test_ranges", "test_space test_ranges test_etcd"},
		testrelease.WithLevel: {"evensong", "test_space.TestSpace test_ranges", "test_space test_ranges test_etcd"},
		testrelease.WithSites: {"evensong", "test_space.TestSpace test_ranges", "test_space test_ranges test_etcd"},
		testrelease.WithTCP:   {"evensong", "test_space.TestSpace test_ranges", "test_space test_ranges test_etcd"},
	}
	testrelease.RunAtOnce(t, testrelease.Since(testrelease.WithData), func(t *testing.T, commit string) {
		testrelease.Mix(t, commit)
		r := releases[commit]
		source := testrelease.Source(t, commit)
		lone := testrelease.Program(t, commit, "testdata/lone")
		_, addrs := interop.Cluster(t, 1)
		unittest := func(dir, address, tests string) {
			cmd := python(t, append([]string{"-m", "unittest", "-v"}, strings.Fields(tests)...)...)
			cmd.Dir = dir
			cmd.Env = append(os.Environ(), "EVENSONG_DAEMONS="+address, "PYTHONPATH="+source)
			out, err := cmd.CombinedOutput()
			if err != nil || strings.Contains(string(out), "skipped") {
				t.Errorf("%s in %s: %v\n%s", tests, dir, err, out)
			}
		}
		client, whole := filepath.Join(source, "clients/python"), filepath.Join(source, "clients/whole")
		err := errors.Join(
			os.CopyFS(whole, os.DirFS(client)),
			os.Rename(filepath.Join(client, r.module), filepath.Join(source, "released"+filepath.Ext(r.module))),
		)
		if err != nil {
			t.Fatal(err)
		}
		var running sync.WaitGroup // the programs mostly wait
		defer running.Wait()
		loop := "mixed.TestNarrowLoop"
		if slices.Contains(testrelease.Since(testrelease.WithSlots), commit) {
			loop = "mixed.TestWideLoop"
		}
		running.Go(func() { unittest(".", addrs[0], "mixed.TestOldClient "+loop) })
		_, others := interop.Cluster(t, 1)
		running.Go(func() { unittest(whole, others[0], r.ownTests) })
		unittest(".", startLone(t, lone), r.atOldDaemon)
	})
}

// startLone starts the program of testdata/lone, and returns the address of its daemon.
func startLone(t *testing.T, program string) string {
	t.Helper()
	cmd := interop.Command(t, program)
	if _, err := cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test kills it
	address, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal("the daemon of the release has not started: ", err)
	}
	return strings.TrimSpace(address)
}
