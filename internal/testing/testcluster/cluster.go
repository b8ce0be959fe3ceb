// SPDX-License-Identifier: Apache-2.0

// Package testcluster starts the processes of tests and benchmarks. It builds the program, runs daemons and other
// programs with their logs, and connects network namespaces. Each caller adds its own flags, and its own wait for a
// ready daemon.
//
// Functions with a [testing.TB] fail the test, and clean up at its end. The others return errors, for benchmarks.
package testcluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"evensong/internal/testing/testport"
)

// A Cluster is the daemons of a test. Only one goroutine at a time may control a daemon.
type Cluster struct {
	Daemons []*Daemon
	Dir     string // the working and runtime directory of all commands; it has the files of the daemons

	t       testing.TB
	program string
}

// A Daemon keeps its ports and its files across restarts.
type Daemon struct {
	*Process // of the last start

	Name string
	Port int      // the first of three reserved ports
	Addr string   // Port on the loopback interface
	Args []string // the command line of the next start
	Files

	c       *Cluster
	started bool // and not killed since
}

// Files has the paths of a daemon.
type Files struct{ Socket, Admin, StateDir string }

// Serve returns the command line of a daemon, and its files. Their paths begin with base.
func Serve(program, name, base string) ([]string, Files) {
	f := Files{Socket: base + ".sock", Admin: base + ".admin", StateDir: base + ".state"}
	return []string{program, "serve", "--name", name,
		"--unix-socket", f.Socket, "--admin-socket", f.Admin, "--state-dir", f.StateDir}, f
}

// New prepares a daemon for each name, and starts none. The end of the test kills the daemons. A failed test shows the
// ends of their logs.
func New(t testing.TB, program string, names ...string) *Cluster {
	t.Helper()
	c := &Cluster{Dir: ShortDir(t), t: t, program: program}
	for _, name := range names {
		d := &Daemon{Name: name, Port: testport.Reserve(t), c: c}
		d.Addr = fmt.Sprint("127.0.0.1:", d.Port)
		base := filepath.Join(c.Dir, fmt.Sprint(name, "-", d.Port)) // commands look for admin sockets with such names
		d.Args, d.Files = Serve(program, name, base)
		c.Daemons = append(c.Daemons, d)
	}
	t.Cleanup(func() {
		for _, d := range c.Daemons {
			d.Kill()
		}
		for _, d := range c.Daemons {
			d.showOnFailure(t, d.Name)
		}
	})
	return c
}

// ShortDir returns a directory that ends with the test. The paths of t.TempDir are too long for Unix sockets.
func ShortDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp(ShortBase(), "evensong")
	check(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// ShortBase returns the parent of each [ShortDir]. On macOS, TMPDIR takes half of the 104 bytes of a socket's path.
func ShortBase() string {
	const longest = 24
	if len(os.TempDir()) > longest && runtime.GOOS != "windows" {
		return "/tmp"
	}
	return os.TempDir()
}

// Command returns a call of the cluster's program that finds the admin sockets of its daemons.
func (c *Cluster) Command(args ...string) *exec.Cmd {
	return c.command(append([]string{c.program}, args...))
}

func (c *Cluster) command(line []string) *exec.Cmd {
	cmd := Command(line, "EVENSONG_RUNTIME_DIR="+c.Dir)
	cmd.Dir = c.Dir
	return cmd
}

// Start starts the daemon with Args. It does not wait. All starts write to one log.
func (d *Daemon) Start() {
	d.c.t.Helper()
	p, err := Start(d.c.command(OrdinaryBuffers(d.Args)), filepath.Join(d.c.Dir, d.Name+".log"))
	check(d.c.t, err)
	d.Process = p
	d.started = true
}

// Kill kills the daemon, and waits. It fails the test if the daemon has ended by itself.
func (d *Daemon) Kill() {
	d.c.t.Helper()
	if d.started && !d.Running() {
		d.c.t.Errorf("%s has ended by itself: %v", d.Name, d.Cmd.ProcessState)
	}
	d.Process.Kill()
	d.started = false
}

// Launch starts a program that ends with the test at the latest. A failed test shows the end of its output.
func Launch(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p, err := Start(cmd, filepath.Join(t.TempDir(), "log"))
	check(t, err)
	t.Cleanup(func() {
		p.Kill()
		p.showOnFailure(t, fmt.Sprintf("%.200s", cmd))
	})
	return p
}

func (p *Process) showOnFailure(t testing.TB, name string) {
	if t.Failed() && p.Tail() != "" {
		t.Logf("end of the log of %s:\n%s", name, p.Tail())
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
