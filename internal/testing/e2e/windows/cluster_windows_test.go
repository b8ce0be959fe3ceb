// SPDX-License-Identifier: Apache-2.0

package windows

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/windows"

	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testport"
	"evensong/replicated"
)

// patience bounds each wait.
const patience = 90 * time.Second

// cluster is a set of daemons on loopback, each with a state directory and a log file.
type cluster struct {
	t       *testing.T
	program string
	dir     string
	address map[string]string
	running map[string]*testcluster.Process
}

func newCluster(t *testing.T, names ...string) *cluster {
	c := &cluster{t, os.Getenv(testcluster.ProgramVariable), t.TempDir(), map[string]string{},
		map[string]*testcluster.Process{}}
	if c.program == "" {
		t.Skip("set EVENSONG_E2E_BIN to the program")
	}
	c.configure(names...)
	t.Cleanup(func() {
		for _, name := range names {
			if log := c.log(name); t.Failed() {
				t.Logf("log of %s:\n%s", name, log[max(0, len(log)-3000):])
			}
		}
	})
	return c
}

// configure writes the file, with new ports. Call it again after a kill: Wine 8 can keep the ports of a killed process.
func (c *cluster) configure(names ...string) {
	file := ""
	for _, name := range names {
		address := testport.Addr(c.t)
		c.address[name] = address.String()
		file += fmt.Sprintf("Spread_Segment unicast:%d {\r\n %s 127.0.0.1 {\r\n 127.0.0.1\r\n }\r\n}\r\n", address.Port(), name)
	}
	c.must(os.WriteFile(c.path("conf"), []byte(file), 0o600))
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) await(what string, ok func() bool) {
	c.t.Helper()
	for end := time.Now().Add(patience); !ok(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			c.t.Fatal("never: ", what)
		}
	}
}

func (c *cluster) path(names ...string) string { return filepath.Join(c.dir, filepath.Join(names...)) }

func (c *cluster) log(name string) string {
	b, _ := os.ReadFile(c.path(name + ".log"))
	return string(b)
}

func (c *cluster) awaitLog(name, text string) {
	c.t.Helper()
	c.await(text, func() bool { return strings.Contains(c.log(name), text) })
}

// args are the arguments of a daemon, without those for its log.
func (c *cluster) args(name string) []string {
	return []string{"serve", "-c", c.path("conf"), "-n", name, "--state-dir", c.path(name), "--runtime-dir", c.path("run"),
		"--unix-socket", "none"}
}

func (c *cluster) start(names ...string) {
	for _, name := range names {
		cmd := exec.Command(c.program, append(c.args(name), "--log-file", c.path(name+".log"))...)
		cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_NO_WINDOW} // a console of its own
		c.running[name] = testcluster.Launch(c.t, cmd)
	}
}

func (c *cluster) kill(names ...string) {
	for _, name := range names {
		c.running[name].Kill()
	}
}

// closeConsole tells a daemon that its console closes, in the way of the console itself: by a thread in its process.
func (c *cluster) closeConsole(name string) {
	c.t.Helper()
	p := c.running[name]
	kernel := windows.NewLazySystemDLL("kernel32.dll")
	c.must(p.Cmd.Process.WithHandle(func(process uintptr) {
		routine := kernel.NewProc("CtrlRoutine").Addr()
		thread, _, err := kernel.NewProc("CreateRemoteThread").Call(process, 0, 0, routine, windows.CTRL_CLOSE_EVENT, 0, 0)
		if thread == 0 {
			c.t.Fatal(err)
		}
		windows.CloseHandle(windows.Handle(thread))
	}))
	if !p.EndsWithin(patience) {
		c.t.Fatal(name, " runs after its console has closed")
	}
	if !p.Cmd.ProcessState.Success() {
		c.t.Fatalf("%s has ended with %v", name, p.Cmd.ProcessState)
	}
}

// use calls f with a map of a daemon.
func (c *cluster) use(name string, f func(ctx context.Context, m *replicated.Map[[]byte])) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 3*patience)
	defer cancel()
	var s *replicated.Space
	c.await("data at "+name, func() bool {
		s, _ = replicated.Open(ctx, c.address[name], "")
		return s != nil
	})
	defer s.Close()
	m, err := replicated.OpenMap[[]byte](ctx, s, "m")
	c.must(err)
	f(ctx, m)
}

func (c *cluster) put(name, key string) {
	c.t.Helper()
	c.use(name, func(ctx context.Context, m *replicated.Map[[]byte]) { c.must(m.Put(ctx, key, []byte(key))) })
}

func (c *cluster) has(name string, keys ...string) {
	c.t.Helper()
	c.use(name, func(ctx context.Context, m *replicated.Map[[]byte]) {
		for _, key := range keys {
			if value, err := m.Get(ctx, key); err != nil || string(value) != key {
				c.t.Fatalf("%s has %s = %q, %v", name, key, value, err)
			}
		}
	})
}

func (c *cluster) files(name, pattern string) []string {
	files, _ := filepath.Glob(c.path(name, pattern))
	return files
}

// wroteAll fails if a daemon has logged a problem with a file.
func (c *cluster) wroteAll() {
	c.t.Helper()
	for name := range c.address {
		for _, text := range []string{"cannot write", "cannot store", "cannot read", "cannot save", "cannot open"} {
			if strings.Contains(c.log(name), text) {
				c.t.Errorf("the log of %s says %q", name, text)
			}
		}
	}
}
