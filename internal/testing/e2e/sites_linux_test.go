// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"evensong/internal/testing/testcluster"
)

// configured gives the daemons of a cluster a file.
func (c *cluster) configured(text string) {
	c.t.Helper()
	c.conf = filepath.Join(c.dir, "spread.conf")
	if err := os.WriteFile(c.conf, []byte(text), 0o644); err != nil {
		c.t.Fatal(err)
	}
}

// unicast returns a segment of some daemons in namespaces.
func unicast(daemons []*daemon) string {
	text := "Spread_Segment unicast:4803 {\n"
	for _, d := range daemons {
		text += d.name + " " + d.addr() + "\n"
	}
	return text + "}\n"
}

// reaches reports whether a client in the namespace of daemon from can send by an address.
func (c *cluster) reaches(from int, addr string) bool {
	return testcluster.Run("", c.net.In(from, setup.binary, "pub", "-s", "4803@"+addr, room, "hello")...) == nil
}

// TestSampleFile: a daemon with the line "localhost 127.0.0.1", as in the usual sample, serves clients of other hosts.
// Its own host reaches it at each of its addresses. Interfaces in the file restrict it.
func TestSampleFile(t *testing.T) {
	cables(t)
	c := makeCluster(t, 2, true)
	d := c.daemons[0]
	d.name = "localhost"
	for _, r := range []struct {
		line   string
		others bool
	}{{"localhost 127.0.0.1", true}, {"localhost 127.0.0.1 { C D 127.0.0.1 }", false}} {
		c.configured("Spread_Segment 127.0.0.255:4803 { " + r.line + " }\n")
		d.start()
		c.until("a daemon that is ready", func() bool { return d.says("ready") > 0 })
		if got := c.reaches(1, c.net.addr(0)); got != r.others {
			t.Errorf("%s: a client of another host is served: %v\n%s", r.line, got, d.proc.Tail())
		}
		for _, addr := range []string{"127.0.0.1", "127.0.1.1", "::1", c.net.addr(0)} {
			if got, want := c.reaches(0, addr), r.others || addr == "127.0.0.1"; got != want {
				t.Errorf("%s: a client of this host by %s is served: %v", r.line, addr, got)
			}
		}
		d.stop()
	}
}

// TestGroupsOfInterfaces: multicast works on hosts without a default route, and with link-local IPv6 groups.
func TestGroupsOfInterfaces(t *testing.T) {
	for _, r := range []struct{ group, daemon string }{
		{"239.77.0.2", "d%[1]d 10.99.0.%[1]d"},
		{"[ff02::4803]", "d%[1]d fd00::%[1]d"},
		{"[ff02::4803]", "d%[1]d fd00::%[1]d { C D fd00::%[1]d }"},
		{"[ff02::4803]", "d%[1]d fe80::%[1]d%%e0 { C D fe80::%[1]d%%e0 }"},
		{"[ff05::4803]", "d%[1]d fd00::%[1]d { C D fd00::%[1]d }"},
	} {
		t.Run(r.group+" "+fmt.Sprintf(r.daemon, 1), func(t *testing.T) {
			cables(t)
			c := makeCluster(t, 3, true)
			text := "Spread_Segment " + r.group + ":4803 {\n"
			for i := range c.daemons {
				text += fmt.Sprintf(r.daemon, i+1) + "\n"
				c.net.must(fmt.Sprintf("addr add fd00::%[1]d/64 dev e0 nodad\naddr add fe80::%[1]d/64 dev e0 nodad\n", i+1), "ip", "-n", c.net.ns(i), "-batch", "-")
			}
			c.configured(text + "}\n")
			c.started()
			c.talk(30)
			for _, d := range c.daemons {
				c.until("the group address in use by "+d.name, func() bool {
					return d.says("the multicast or broadcast address reaches all daemons; the daemon sends each packet once") > 0
				})
			}
			c.judge(20 * time.Second)
		})
	}
}

// TestNetworkAway: a daemon whose network is down logs one line at the beginning and one at the end.
func TestNetworkAway(t *testing.T) {
	t.Parallel() // it mostly waits
	cables(t)
	c := newCluster(t, 3)
	c.started()
	d := c.daemons[0]
	c.net.must("link set e0 down\n", "ip", "-n", c.net.ns(0), "-batch", "-")
	time.Sleep(10 * time.Second)
	c.net.must("link set e0 up\n", "ip", "-n", c.net.ns(0), "-batch", "-")
	c.until("the end of the trouble in the log", func() bool { return d.says("the operating system is sending datagrams again") == 1 })
	log := d.logged()
	if n := strings.Count(log, "the operating system is refusing to send datagrams"); n != 1 {
		t.Errorf("%d lines for the beginning", n)
	}
	if n := strings.Count(log, "\n"); n > 40 {
		t.Errorf("%d lines in all\n%s", n, log)
	}
	c.settled(20 * time.Second)
}

// TestStuckLog: a daemon whose standard error is a full pipe serves clients, and ends after SIGTERM.
func TestStuckLog(t *testing.T) {
	c := makeCluster(t, 1, false)
	d := c.daemons[0]
	for _, signals := range []int{1, 2} {
		read, write, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer read.Close()
		if _, _, errno := syscall.Syscall(syscall.SYS_FCNTL, write.Fd(), 1031, 4096); errno != 0 { // F_SETPIPE_SZ
			t.Fatal(errno)
		}
		at := "127.0.0.1:" + strconv.Itoa(d.port)
		cmd := exec.Command(setup.binary, "serve", "--name", d.name, "--bind", at, "--listen", at, "--unix-socket", d.socket(), "--admin-socket", d.path(".admin"), "--log-level", "debug")
		cmd.Stderr = write
		p := testcluster.Launch(t, cmd)
		write.Close()
		for i := range 30 { // each is a line or more, and 4 KB are full soon
			if out, err := exec.Command(setup.binary, "pub", "-s", strconv.Itoa(d.port)+"@127.0.0.1", room, "hello").CombinedOutput(); err != nil && i > 10 {
				t.Fatalf("after %d messages: %v %s", i, err, out)
			}
		}
		for range signals {
			_ = p.Signal(syscall.SIGTERM)
			time.Sleep(50 * time.Millisecond)
		}
		if !p.EndsWithin(8 * time.Second) {
			t.Errorf("it runs 8 s after %d signals", signals)
			p.Kill()
		} else if signals == 1 && !cmd.ProcessState.Success() {
			t.Error(cmd.ProcessState)
		}
	}
}
