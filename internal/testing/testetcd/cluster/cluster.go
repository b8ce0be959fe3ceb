// SPDX-License-Identifier: Apache-2.0

// Package cluster runs daemons with the etcd port as processes on the loopback interface. It needs Linux.
package cluster

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
)

// Options describe a cluster.
type Options struct {
	Daemons int         // 0 means 3
	Flags   []string    // for "evensong serve", after those of the package
	MiB     int         // of memory for each daemon; zero: no limit
	TLS     *tls.Config // of a client; with it the etcd port uses https, and Flags must name the certificate
}

// A Cluster is some daemons that all vote. Only one goroutine at a time may control a daemon.
type Cluster struct {
	Daemons []*Daemon
	Dir     string // has the logs, the state directories and the admin sockets
	t       testing.TB
	binary  string
	tls     *tls.Config
}

// A Daemon keeps its addresses and its state directory across restarts.
type Daemon struct {
	Name     string   // a, b, c and so on
	Etcd     string   // host and port for etcd's clients
	URL      string   // Etcd with its scheme
	Client   string   // host and port for native clients
	Admin    string   // path of the admin socket
	StateDir string   // path
	Args     []string // of the next start
	c        *Cluster
	group    string // its control group; empty: none
	cmd      *exec.Cmd
	gone     chan struct{} // closed when the process has ended
}

// Start starts a cluster, and returns once each daemon has read from a majority. The end of the test kills the daemons.
// A failed test shows the ends of their logs.
func Start(t testing.TB, o Options) *Cluster {
	t.Helper()
	// The paths of t.TempDir can be too long for Unix sockets.
	dir, err := os.MkdirTemp("", "testetcd")
	if err != nil {
		t.Fatal(err)
	}
	c := &Cluster{Dir: dir, t: t, binary: Binary(t), tls: o.TLS}
	var names, peers []string
	for i := range cmp.Or(o.Daemons, 3) {
		d := c.add(string(rune('a' + i)))
		names, peers = append(names, d.Name), append(peers, d.Name+"="+d.Client)
		if o.MiB > 0 {
			d.group = c.newMemoryGroup(d.Name, o.MiB)
		}
	}
	t.Cleanup(c.end)
	for _, d := range c.Daemons {
		d.Args = append(d.Args, "--peer", strings.Join(peers, ","), "--data-voters", strings.Join(names, ","))
		d.Args = append(d.Args, o.Flags...)
		d.Start()
	}
	for _, d := range c.Daemons {
		d.AwaitReady()
	}
	return c
}

func (c *Cluster) add(name string) *Daemon {
	port := testport.Reserve(c.t)
	address := func(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }
	d := &Daemon{Name: name, Client: address(port), Etcd: address(port + 2), c: c}
	d.Admin, d.StateDir = filepath.Join(c.Dir, name+".admin"), filepath.Join(c.Dir, name+".state")
	listen := d.Etcd
	if d.URL = "http://" + d.Etcd; c.tls != nil {
		d.URL = "https://" + d.Etcd
		listen = d.URL
	}
	d.Args = []string{"serve", "--name", name, "--bind", d.Client, "--listen", d.Client, "--unix-socket", "none",
		"--runtime-dir", c.Dir, "--admin-socket", d.Admin, "--state-dir", d.StateDir, "--etcd-listen", listen}
	c.Daemons = append(c.Daemons, d)
	return d
}

func (c *Cluster) end() {
	for _, d := range c.Daemons {
		d.Kill()
	}
	if c.t.Failed() {
		for _, d := range c.Daemons {
			c.t.Logf("end of the log of %s:\n%s", d.Name, d.tail())
		}
	}
	os.RemoveAll(c.Dir)
}

// URLs returns the URLs of all etcd ports.
func (c *Cluster) URLs() (all []string) {
	for _, d := range c.Daemons {
		all = append(all, d.URL)
	}
	return all
}

// Command returns a call of the evensong command that finds the admin sockets of this cluster.
func (c *Cluster) Command(args ...string) *exec.Cmd {
	cmd := exec.Command(c.binary, args...)
	// Other variables of Evensong would change the settings. Only the switch of a planted fault passes.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(s string) bool {
		return strings.HasPrefix(s, "EVENSONG_") && !strings.HasPrefix(s, "EVENSONG_MUTANT=")
	})
	cmd.Dir, cmd.Env = c.Dir, append(cmd.Env, "EVENSONG_RUNTIME_DIR="+c.Dir)
	return cmd
}

// Start starts the process of a daemon that was killed. It does not wait.
func (d *Daemon) Start() {
	d.c.t.Helper()
	log, err := os.OpenFile(d.logPath(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		d.c.t.Fatal(err)
	}
	defer log.Close()
	cmd, gone := d.c.Command(d.Args...), make(chan struct{})
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if d.group != "" {
		runIn(d.group, cmd)
	}
	if err := cmd.Start(); err != nil {
		d.c.t.Fatal(err)
	}
	d.cmd, d.gone = cmd, gone
	go func() {
		_ = cmd.Wait() // Kill reports the state
		close(gone)
	}()
}

// Kill ends the process with SIGKILL, and waits. It fails the test if the process has ended by itself.
func (d *Daemon) Kill() {
	d.c.t.Helper()
	if d.cmd == nil {
		return
	}
	if d.ended() {
		d.c.t.Errorf("%s has ended by itself: %v", d.Name, d.cmd.ProcessState)
	}
	d.signal(syscall.SIGKILL)
	<-d.gone
	d.cmd = nil
}

// PID returns the ID of the running process.
func (d *Daemon) PID() int { return d.cmd.Process.Pid }

// Pause stops the process with SIGSTOP.
func (d *Daemon) Pause() { d.signal(syscall.SIGSTOP) }

// Resume continues a paused process.
func (d *Daemon) Resume() { d.signal(syscall.SIGCONT) }

func (d *Daemon) signal(s os.Signal) { _ = d.cmd.Process.Signal(s) } // Kill reports a process that has ended

func (d *Daemon) ended() bool {
	select {
	case <-d.gone:
		return true
	default:
		return false
	}
}

// Log returns the output of all processes of the daemon.
func (d *Daemon) Log() string {
	b, err := os.ReadFile(d.logPath())
	if err != nil {
		return fmt.Sprint(err)
	}
	return string(b)
}

func (d *Daemon) logPath() string { return filepath.Join(d.c.Dir, d.Name+".log") }

func (d *Daemon) tail() string {
	log := d.Log()
	return log[max(0, len(log)-3000):]
}

// AwaitReady returns once the daemon's etcd port answers a read that needs a majority. A refusal for lack of
// credentials also counts.
func (d *Daemon) AwaitReady() {
	d.c.t.Helper()
	var err error
	testwait.Until(d.c.t, func() bool {
		if d.ended() {
			d.c.t.Fatalf("%s has ended: %v", d.Name, d.cmd.ProcessState)
		}
		err = d.probe()
		return err == nil
	}, func() string { return fmt.Sprintf("%s is not ready: %v", d.Name, err) })
}
