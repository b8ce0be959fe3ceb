// SPDX-License-Identifier: Apache-2.0

package python_test

import (
	"bufio"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"evensong/internal/testing/interop"
	"evensong/internal/testing/testlong"
	"evensong/internal/testing/testrelease"
)

// TestMixed has this client take turns with the client of the previous release, and use the daemon of that release. The
// release's own tests of replicated data run at daemons of this source.
func TestMixed(t *testing.T) {
	testlong.Test(t, "the previous release")
	interpreter(t)
	source := testrelease.Source(t, testrelease.Previous)
	lone := testrelease.Program(t, testrelease.Previous, "testdata/lone")
	unittest := func(dir, address, tests string) {
		cmd := python(t, append([]string{"-m", "unittest", "-v"}, strings.Fields(tests)...)...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "EVENSONG_DAEMONS="+address, "PYTHONPATH="+source)
		out, err := cmd.CombinedOutput()
		if err != nil || strings.Contains(string(out), "skipped") {
			t.Errorf("%s in %s: %v\n%s", tests, dir, err, out)
		}
	}
	client := filepath.Join(source, "clients/python")
	err := os.CopyFS(filepath.Join(source, "released"), os.DirFS(filepath.Join(client, "evensong")))
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup // the programs mostly wait
	defer running.Wait()
	_, addrs := interop.Cluster(t, 1)
	running.Go(func() { unittest(".", addrs[0], "mixed") })
	_, others := interop.Cluster(t, 1)
	running.Go(func() { unittest(client, others[0], "test_space test_ranges test_etcd") })
	unittest(".", startLone(t, lone), "test_space.TestSpace test_ranges")
}

// startLone starts the program of testdata/lone, and returns the address of its daemon.
func startLone(t *testing.T, program string) string {
	t.Helper()
	cmd := interop.Command(t, program)
	_, out := interop.Start(t, cmd)
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test kills it
	address, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal("the daemon of the release has not started: ", err)
	}
	return strings.TrimSpace(address)
}
