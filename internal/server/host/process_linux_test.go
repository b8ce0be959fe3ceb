// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"bufio"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"evensong/daemon"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/update"
	"evensong/internal/server/host"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testwait"
)

// watcherOfProcesses starts a daemon whose leases outlast the test, and returns its socket.
func watcherOfProcesses(t *testing.T, maxSessions int) string {
	path := filepath.Join(testcluster.ShortDir(t), "s")
	testdaemon.OnSockets(t).Start(daemon.Config{
		Name: "a", Voters: []string{"a"}, Unix: []string{path}, MaxSessions: maxSessions, TokenTimeout: time.Minute,
	})
	return path
}

// startProcess returns a process that waits, and its handle.
func startProcess(t *testing.T) (kill func(), handle int) {
	cmd := exec.Command("sleep", "600")
	err := cmd.Start()
	if err != nil {
		t.Fatal(err)
	}
	kill = func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	t.Cleanup(kill)
	return kill, openHandle(t, cmd.Process.Pid, 0)
}

func openHandle(t *testing.T, pid, flags int) int {
	handle, err := unix.PidfdOpen(pid, flags)
	if err != nil {
		t.Skip("this kernel has no such pidfd: ", err)
	}
	t.Cleanup(func() { unix.Close(handle) })
	return handle
}

// dialWithFiles passes files with its hello, registers, and asks for the release on exit.
func dialWithFiles(t *testing.T, path string, id uint64, files ...int) (
	*dataClient, *update.Operation, frame.NativeGrantInfo) {
	t.Helper()
	c := host.Connect(t, "unix", path).(*net.UnixConn)
	hello := frame.NativeHello{Capabilities: []string{frame.NativeCapData}}
	first := frame.AppendNativeChoice(hello.Append(nil), frame.AuthNull)
	_, _, err := c.WriteMsgUnix(first, unix.UnixRights(files...), nil)
	if err != nil {
		t.Fatal(err)
	}
	d := &dataClient{t, c, bufio.NewReader(c)}
	o := d.enter(id)
	d.send(frame.AppendNativeTerms(nil, frame.NativeTermsInfo{OnExit: true}))
	grant, _ := frame.ParseNativeGrant(d.next(frame.NativeGrant))
	return d, o, grant
}

// leave ends a registration and the connection, as the close of a space does.
func (d *dataClient) leave(client update.Registration) {
	d.send(frame.AppendNativeBye(frame.AppendNativeUpdate(nil, 1, update.AppendLeave(nil, client))))
	d.next(frame.NativeClose)
	d.c.Close()
}

// An entry ends with its process, with or without its connection. The end of the connection alone ends nothing.
func TestReleaseOnExit(t *testing.T) {
	path := watcherOfProcesses(t, 0)
	watcher := dialData(t, path, "watcher")
	watcher.enter(9)
	deleted := watcher.deletions()
	kills := map[string]func(){}
	for i, key := range []string{"closed", "inherited"} {
		kill, handle := startProcess(t)
		d, o, grant := dialWithFiles(t, path, uint64(i+1), handle)
		if !grant.OnExit || grant.Sentence != "" {
			t.Fatalf("%+v", grant)
		}
		d.tie(o, key)
		kills[key] = kill
		if key == "closed" {
			d.c.Close()
		}
	}
	for _, key := range []string{"inherited", "closed"} {
		kills[key]()
		got := <-deleted
		if got != key {
			t.Fatalf("the process of %q has ended, but the entry %q", key, got)
		}
	}
}

// The daemon takes only the handle of a whole process, and keeps no other file.
func TestRefusedHandles(t *testing.T) {
	path := watcherOfProcesses(t, 0)
	var pipe [2]int
	err := unix.Pipe2(pipe[:], unix.O_CLOEXEC|unix.O_NONBLOCK)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(pipe[0])
	folder, err := os.Open("/proc/self")
	if err != nil {
		t.Fatal(err)
	}
	defer folder.Close()
	refuses := func(what, want string, files ...int) {
		_, _, grant := dialWithFiles(t, path, 1, files...)
		if grant.OnExit || !strings.Contains(grant.Sentence, want) {
			t.Errorf("%s: %+v", what, grant)
		}
	}
	refuses("no file", "a direct connection")
	refuses("a folder of /proc", "another file", int(folder.Fd()))
	refuses("pipes", "another file", pipe[1], pipe[1], pipe[1])
	unix.Close(pipe[1])
	testwait.Until(t, func() bool {
		n, _ := unix.Read(pipe[0], make([]byte, 1))
		return n == 0
	}, "the daemon to close the pipe")
	const pidfdThread = unix.O_EXCL
	thread, err := unix.PidfdOpen(os.Getpid(), pidfdThread)
	if err == nil { // Linux 6.9 has it
		defer unix.Close(thread)
		refuses("a thread", "another file", thread)
	}
}

// Handles count as clients, and few of them outlast their connections.
func TestHandlesAreBounded(t *testing.T) {
	const maxSessions, orphans = 16, 3
	path := watcherOfProcesses(t, maxSessions)
	_, handle := startProcess(t)
	before := countHandles(t)
	for i := range uint64(2 * maxSessions) {
		d, o, _ := dialWithFiles(t, path, i+1, handle)
		d.keep(o.Client)
		d.c.Close()
	}
	testwait.Until(t, func() bool { return countHandles(t) == before+orphans }, "the close of old handles")
	for i := range (maxSessions-orphans)/2 + 1 {
		_, _, grant := dialWithFiles(t, path, 1, handle)
		hasRoom := orphans+2*(i+1) <= maxSessions
		if grant.OnExit != hasRoom || strings.Contains(grant.Sentence, "Config.MaxSessions") == hasRoom {
			t.Errorf("client %d: %+v", i+1, grant)
		}
	}
}

// Closed spaces leave no handles, so they do not push out the handle of a broken connection.
func TestClosedSpacesLeaveNoHandles(t *testing.T) {
	const maxSessions = 16
	path := watcherOfProcesses(t, maxSessions)
	watcher := dialData(t, path, "watcher")
	watcher.enter(9)
	deleted := watcher.deletions()
	kill, handle := startProcess(t)
	before := countHandles(t)
	broken, o, _ := dialWithFiles(t, path, 1, handle)
	broken.tie(o, "broken")
	broken.c.Close()
	for i := range uint64(maxSessions) {
		d, o, _ := dialWithFiles(t, path, 10+i, handle)
		d.keep(o.Client)
		d.leave(o.Client)
		testwait.Until(t, func() bool { return countHandles(t) == before+1 }, "the close of the space's handle")
	}
	kill()
	got := <-deleted
	if got != "broken" {
		t.Errorf("after the end of the process, the entry %q has ended", got)
	}
}

// A client that connects again keeps one handle, and none after it has left.
func TestReconnectionReplacesHandle(t *testing.T) {
	path := watcherOfProcesses(t, 0)
	_, handle := startProcess(t)
	before := countHandles(t)
	first, o, _ := dialWithFiles(t, path, 1, handle)
	first.keep(o.Client)
	first.c.Close()
	second, other, _ := dialWithFiles(t, path, 2, handle)
	testwait.Until(t, func() bool { // the daemon may see the first close late, and only a new binding replaces a handle
		second.keep(other.Client)
		second.keep(o.Client)
		return countHandles(t) == before+1
	}, "the close of the first handle")
	second.leave(o.Client)
	testwait.Until(t, func() bool { return countHandles(t) == before }, "the close of the second handle")
}

// countHandles returns the number of pidfds in this process.
func countHandles(t *testing.T) (n int) {
	files, err := filepath.Glob("/proc/self/fd/*")
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range files {
		target, _ := os.Readlink(file)
		if strings.Contains(target, "pidfd") {
			n++
		}
	}
	return n
}
