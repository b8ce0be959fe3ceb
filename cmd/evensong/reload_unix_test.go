// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// TestHangupReloads: SIGHUP makes a daemon read its file again, from any directory. A bad file is refused, and the
// daemon continues.
func TestHangupReloads(t *testing.T) {
	dir := testcluster.ShortDir(t)
	t.Chdir(dir)
	write := func(more string) {
		testtext.WriteFile(t, "spread.conf", "Spread_Segment unicast { a 127.0.0.1 }\n"+more)
	}
	write("")
	var log testtext.Buffer
	defer func() {
		if t.Failed() {
			t.Log(log.String())
		}
	}()
	cancel, ended := serveInside(t, &log, "-n", "a", "-c", "spread.conf", "--unix-socket", filepath.Join(dir, "s"), "--admin-socket", "none")
	defer cancel()
	until := func(want string) {
		t.Helper()
		testwait.Until(t, func() bool { return strings.Contains(log.String(), want) }, want)
	}
	hangup := func() {
		if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
	}
	until(`"msg":"ready"`)
	write("Window = ")
	hangup()
	until("configuration not reloaded; the daemon keeps its old settings")
	until("spread.conf:2")
	write("Window = 77\n")
	hangup()
	until("Window: 77 instead of default")
	until(`"msg":"configuration reloaded","changed":1,"restart":0`)
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
