// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"evensong/internal/cli"
	"evensong/internal/server/host"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// serveInside runs "evensong serve" in this process, on loopback, until cancel is called.
func serveInside(t *testing.T, log io.Writer, args ...string) (cancel func(), ended <-chan error) {
	t.Helper()
	bind := testport.Addr(t).String()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		cmd := newServeCommand(false)
		cmd.SetArgs(append(args, "--bind", bind, "--listen", "127.0.0.1:0"))
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		cmd.SetErr(log)
		done <- cmd.ExecuteContext(ctx)
	}()
	return cancel, done
}

// listenAsManager opens the socket of a service manager. The function hear waits for the next message of a daemon.
func listenAsManager(t *testing.T) (hear func() string) {
	path := filepath.Join(testcluster.ShortDir(t), "notify")
	said, err := net.ListenPacket("unixgram", path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = said.Close() }) // it has sent nothing
	t.Setenv("NOTIFY_SOCKET", path)
	return func() string {
		b := make([]byte, 100)
		deadlineErr := said.SetReadDeadline(testwait.Deadline())
		n, _, err := said.ReadFrom(b)
		if err := errors.Join(deadlineErr, err); err != nil {
			t.Fatal(err)
		}
		return string(b[:n])
	}
}

// TestServiceManager runs a daemon like a service manager, which learns when the daemon is ready, that it is alive, and
// that it stops. The log is the one of the file, and is opened again at SIGHUP.
func TestServiceManager(t *testing.T) {
	dir := testcluster.ShortDir(t)
	hear := listenAsManager(t)
	t.Setenv("WATCHDOG_USEC", "100000")
	conf, log, moved := filepath.Join(dir, "spread.conf"), filepath.Join(dir, "daemon.log"), filepath.Join(dir, "old.log")
	testtext.WriteFile(t, conf, `Spread_Segment unicast { a 127.0.0.1 }
EventLogFile = "`+log+`"
EventTimeStamp = "%Y"
DebugFlags = { PRINT EXIT STATUS }
`)
	read := func(path string) string {
		b, _ := os.ReadFile(path)
		return string(b)
	}
	cancel, ended := serveInside(t, os.Stderr, "-n", "a", "-c", conf, "--unix-socket", filepath.Join(dir, "s"))
	defer cancel()
	for _, want := range []string{"READY=1", "WATCHDOG=1", "WATCHDOG=1"} {
		if got := hear(); got != want {
			t.Fatalf("the manager heard %q, want %q\n%s", got, want, read(log))
		}
	}
	if err := os.Rename(log, moved); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	testwait.Until(t, func() bool { return strings.Contains(read(log), "log file reopened") }, "a new log")
	cancel()
	for hear() != "STOPPING=1" {
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
	year := "[" + time.Now().Format("2006") + "] level="
	for _, line := range strings.Split(strings.TrimSpace(read(moved)+read(log)), "\n") {
		if !strings.HasPrefix(line, year) {
			t.Errorf("no time in front of %q", line)
		}
		if strings.Contains(line, "membership changed") {
			t.Errorf("an event that is not selected: %q", line)
		}
	}
	if !strings.Contains(read(moved), "starting the daemon") || !strings.Contains(read(log), "stopping") {
		t.Errorf("before: %s\nafter: %s", read(moved), read(log))
	}
}

// TestDevIntoHead: when no program reads its output, dev ends in order and removes its sockets.
func TestDevIntoHead(t *testing.T) {
	dir := filepath.Join(testcluster.ShortDir(t), "run")
	ctx := testwait.Context(t)
	cmd := exec.CommandContext(ctx, "evensong", "dev", "--port", strconv.Itoa(testport.Reserve(t)))
	cmd.Env = append(os.Environ(), envRuntimeDir+"="+dir)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_, _ = out.Read(make([]byte, 1))
	out.Close()
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
	if left, err := filepath.Glob(filepath.Join(dir, "*")); err != nil || len(left) > 0 {
		t.Errorf("left behind: %q, %v", left, err)
	}
}

// TestServeRefused: a daemon that cannot start also reports that in its log file, after the name of its configuration
// file and the reason for it.
func TestServeRefused(t *testing.T) {
	dir := t.TempDir()
	taken := testport.Listen(t)
	conf, log := filepath.Join(dir, "spread.conf"), filepath.Join(dir, "daemon.log")
	testtext.WriteFile(t, conf, "Spread_Segment unicast { a 127.0.0.1 }\nEventLogFile = \""+log+"\"\n")
	code, _, stderr := evensong("serve", "-n", "a", "-c", conf, "--listen", taken.Addr().String(), "--unix-socket", "none", "--admin-socket", "none")
	said, _ := os.ReadFile(log)
	for _, want := range []string{`"configuration read","file":"` + conf + `","reason":"set with -c"`, `"the daemon could not start","reason":"cannot bind: `, "choose a different address with --listen"} {
		if !strings.Contains(string(said), want) {
			t.Errorf("no %q in the log:\n%s", want, said)
		}
	}
	if code != cli.ExitBind || !strings.Contains(stderr, "choose a different address with --listen") {
		t.Errorf("exit status %d: %s", code, stderr)
	}

	// Of several daemons on this machine the configuration means the first one. The log names the others, with any
	// selection of types.
	other, err := net.ListenPacket("udp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	_, port, _ := net.SplitHostPort(other.LocalAddr().String())
	if err := os.WriteFile(conf, []byte("Spread_Segment unicast { first-of-two 127.0.0.1 }\nSpread_Segment unicast:"+port+" { second-of-two 127.0.0.1 }\nDebugFlags = { PRINT EXIT }\nEventLogFile = \""+log+"\"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	evensong("serve", "-c", conf, "--listen", taken.Addr().String(), "--unix-socket", "none", "--admin-socket", "none")
	if said, _ = os.ReadFile(log); !strings.Contains(string(said), `"reason":"this daemon could also be second-of-two"`) {
		t.Errorf("the other daemon is not in the log:\n%s", said)
	}
}

// TestOnlyByAddress: commands choose the method IP by themselves where a daemon offers no other, and the daemon
// decides.
func TestOnlyByAddress(t *testing.T) {
	dir := testcluster.ShortDir(t)
	conf, networks, socket := filepath.Join(dir, "spread.conf"), filepath.Join(dir, "networks"), filepath.Join(dir, "s")
	for _, row := range []struct {
		networks string
		code     int
	}{{"unix\n", 0}, {"10.0.0.1\n", 5}} {
		if err := errors.Join(os.WriteFile(networks, []byte(row.networks), 0o644), os.WriteFile(conf, []byte("Spread_Segment unicast { a 127.0.0.1 }\nAllowedAuthMethods = IP\nAccessIPFile = "+networks+"\n"), 0o644)); err != nil {
			t.Fatal(err)
		}
		var log testtext.Buffer
		cancel, ended := serveInside(t, &log, "-n", "a", "-c", conf, "--unix-socket", socket, "--admin-socket", "none")
		testwait.Until(t, func() bool { return strings.Contains(log.String(), `"msg":"ready"`) }, "the daemon")
		for _, prefix := range []string{"unix:", "evensong://unix:"} {
			if code, _, stderr := evensong("pub", "-s", prefix+socket, "g", "hello"); code != row.code {
				t.Errorf("%s of %q: exit status %d: %s", prefix, row.networks, code, stderr)
			}
		}
		cancel()
		<-ended
	}
}

// TestPortForbidden: advice about ports appears only if the user may not use the port.
func TestPortForbidden(t *testing.T) {
	denied := os.NewSyscallError("bind", syscall.EACCES)
	listen := func(network string, err error) error {
		return fmt.Errorf("%w: %w", host.ErrBind, &net.OpError{Op: "listen", Net: network, Err: err})
	}
	for want, errs := range map[bool][]error{
		true: {listen("tcp4", denied), listen("udp", denied)},
		false: {
			nil, listen("unix", denied), &net.OpError{Op: "listen", Net: "tcp", Err: denied},
			listen("udp", syscall.EADDRINUSE),
		},
	} {
		for _, err := range errs {
			if isPortForbidden(err) != want {
				t.Errorf("%v: %v", err, !want)
			}
		}
	}
}

func TestProgress(t *testing.T) {
	var p progress
	for i, r := range []struct {
		steps  uint64
		moving bool
		well   bool
	}{
		{0, false, true}, {0, false, true}, // alone
		{5, true, true}, {6, true, true}, {6, true, false}, {6, true, false}, // the token stands
		{7, true, true}, {7, false, true}, {7, true, true}, // alone for a while
	} {
		if got := p.well(r.steps, r.moving); got != r.well {
			t.Errorf("look %d: well is %v", i, got)
		}
	}
}

// A daemon that reads its data asks the service manager for more time to start.
func TestLoadingExtendsStart(t *testing.T) {
	dir := testcluster.ShortDir(t)
	hear := listenAsManager(t)
	conf := filepath.Join(dir, "spread.conf")
	testtext.WriteFile(t, conf, "Spread_Segment unicast { a 127.0.0.1 }")
	for _, want := range [][]string{{"READY=1", "STOPPING=1"}, {extendStart, "READY=1", "STOPPING=1"}} {
		cancel, ended := serveInside(t, io.Discard, "-n", "a", "-c", conf, "--unix-socket", dir+"/s",
			"--state-dir", dir)
		var heard []string
		for !slices.Contains(heard, "STOPPING=1") {
			message := hear()
			heard = append(heard, message)
			if message == "READY=1" {
				testwait.Until(t, func() bool {
					logs, _ := filepath.Glob(filepath.Join(dir, "data", "log-*"))
					return len(logs) > 0
				}, "the log of the data")
				cancel()
			}
		}
		if err := <-ended; err != nil || !slices.Equal(slices.Compact(heard), want) {
			t.Errorf("the manager heard %q, want %q: %v", heard, want, err)
		}
	}
}
