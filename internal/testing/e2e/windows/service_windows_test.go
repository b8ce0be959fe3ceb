// SPDX-License-Identifier: Apache-2.0

package windows

import (
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/windows"
	"golang.org/x/sys/windows/svc"
	"golang.org/x/sys/windows/svc/mgr"
)

// service is a daemon of a cluster as a service.
type service struct {
	*mgr.Service
	c *cluster
}

var services int // counts their names

func (c *cluster) install(args ...string) service {
	m, err := mgr.Connect()
	c.must(err)
	defer m.Disconnect()
	services++
	created, err := m.CreateService(fmt.Sprintf("evensong-test-%d-%d", os.Getpid(), services), c.program, mgr.Config{}, args...)
	c.must(err)
	s := service{created, c}
	c.t.Cleanup(func() {
		defer s.Close()
		defer s.Delete()
		if _, err := s.Control(svc.Stop); err == nil { // else its process has ended
			s.await(svc.Stopped)
		}
	})
	return s
}

func (s service) await(state svc.State) (status svc.Status) {
	s.c.t.Helper()
	s.c.await(fmt.Sprint("state ", state, " of the service"), func() bool {
		status, _ = s.Query()
		return status.State == state
	})
	return status
}

func (s service) start() svc.Status {
	s.c.t.Helper()
	s.c.must(s.Start())
	return s.await(svc.Running)
}

func (s service) control(cmd svc.Cmd) {
	s.c.t.Helper()
	_, err := s.Control(cmd)
	s.c.must(err)
}

// TestService: the service starts, reloads and stops, and keeps its data through a stop and a kill.
func TestService(t *testing.T) {
	c := newCluster(t, "a")
	args := append(c.args("a"), "--log-file", c.path("a.log"))
	s := c.install(args...)
	s.start()
	conn, err := net.Dial("tcp", c.address["a"]) // "running" means that clients can connect
	c.must(err)
	conn.Close()
	c.put("a", "before the stop")

	file, err := os.ReadFile(c.path("conf"))
	c.must(err)
	c.must(os.WriteFile(c.path("conf"), append(file, "DangerousMonitor = true\r\n"...), 0o600))
	s.control(svc.ParamChange)
	c.awaitLog("a", "configuration: setting applied")

	s.control(svc.Stop)
	if status := s.await(svc.Stopped); status.Win32ExitCode != 0 {
		t.Errorf("after a stop: %+v", status)
	}
	if log := c.log("a"); !strings.Contains(log, "service stop") || !strings.Contains(log, `"msg":"stopped"`) {
		t.Error("the log has no orderly stop")
	}

	process, err := os.FindProcess(int(s.start().ProcessId))
	c.must(err)
	c.put("a", "before the kill")
	c.must(process.Kill())
	process.Wait()
	c.configure("a")
	c.install(args...).start() // Wine 8 does not notice that the first service has ended
	c.has("a", "before the stop", "before the kill")
	c.wroteAll()
}

// TestServiceFails: a daemon that cannot start gives its exit status to the service manager.
func TestServiceFails(t *testing.T) {
	c := newCluster(t, "a")
	taken, err := net.Listen("tcp", c.address["a"])
	c.must(err)
	defer taken.Close()
	for code, args := range map[uint32][]string{
		2: {"serve", "--no-such-flag"},
		3: {"serve", "-c", c.path("missing")},
		4: c.args("a"),
	} {
		s := c.install(args...)
		s.Start() // it may report the failure, too
		status := s.await(svc.Stopped)
		if status.Win32ExitCode != uint32(windows.ERROR_SERVICE_SPECIFIC_ERROR) || status.ServiceSpecificExitCode != code {
			t.Errorf("%q: %+v, want the exit code %d", args, status, code)
		}
	}
}
