// SPDX-License-Identifier: Apache-2.0

package testcluster

import (
	"os"
	"os/exec"
	"testing"
)

func TestAbandoned(t *testing.T) {
	for name, want := range map[string]bool{
		NewName(): false, "evstest-1-1-sw": false, "evstest-999999999-1-1": true, "other-999999999-1": false,
		"evstest-x": false,
	} {
		got := abandoned(name)
		if got != want {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
}

// The tests of memory limits would pass for any daemon if Status returned zeros, or kilobytes.
func TestStatus(t *testing.T) {
	self := &Process{Cmd: &exec.Cmd{Process: &os.Process{Pid: os.Getpid()}}}
	s, err := self.Status()
	check(t, err)
	if s["Threads"] < 1 || s["VmHWM"] < 1<<20 {
		t.Errorf("%d threads and %d bytes, want at least 1 and 1 MiB", s["Threads"], s["VmHWM"])
	}
}
