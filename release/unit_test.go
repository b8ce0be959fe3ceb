// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"evensong/internal/testing/testtext"
)

// deaths are ways in which a Go program ends, and whether systemd must start it again.
var deaths = map[string]struct {
	die   func()
	again bool
}{
	"panic":             {func() { go panic("invariant") }, true},
	"fatal error":       {func() { new(sync.Mutex).Unlock() }, true},
	"watchdog":          {func() { syscall.Kill(os.Getpid(), syscall.SIGABRT) }, true},
	"out of memory":     {func() { syscall.Kill(os.Getpid(), syscall.SIGKILL) }, true},
	"closed log":        {writeToClosedPipe, true},
	"error of the loop": {func() { os.Exit(1) }, true},
	"wrong flag":        {func() { os.Exit(2) }, false},
	"wrong file":        {func() { os.Exit(3) }, false},
	"drained":           {func() { syscall.Exit(0) }, false},
}

func writeToClosedPipe() {
	r, w, _ := os.Pipe()
	r.Close()
	unix.Dup2(int(w.Fd()), 2)
	fmt.Fprintln(os.Stderr)
}

// TestUnitRestarts ends a process in the environment of the unit, and applies the rules of systemd.service(5).
func TestUnitRestarts(t *testing.T) {
	if name := os.Getenv("EVENSONG_TEST_DEATH"); name != "" {
		syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{})
		deaths[name].die()
		time.Sleep(time.Minute)
		syscall.Exit(0)
	}
	text := testtext.ReadFile(t, "files/evensong.service")
	unit := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(line, "=")
		unit[key] = append(unit[key], strings.Fields(value)...)
	}
	for name, death := range deaths {
		cmd := exec.Command(os.Args[0], "-test.run=^TestUnitRestarts$")
		cmd.Env = append(slices.Clone(unit["Environment"]), "EVENSONG_TEST_DEATH="+name)
		if err := cmd.Run(); cmd.ProcessState == nil {
			t.Fatal(err)
		}
		end := fmt.Sprint(cmd.ProcessState.ExitCode())
		if status := cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signaled() {
			end = unix.SignalName(status.Signal())
		}
		clean := slices.Contains([]string{"0", "SIGHUP", "SIGINT", "SIGTERM", "SIGPIPE"}, end)
		again := slices.Equal(unit["Restart"], []string{"on-failure"}) && !clean
		again = again || slices.Contains(unit["RestartForceExitStatus"], end)
		if again = again && !slices.Contains(unit["RestartPreventExitStatus"], end); again != death.again {
			t.Errorf("%s ends with %s: restart %v, want %v", name, end, again, death.again)
		}
	}
}
