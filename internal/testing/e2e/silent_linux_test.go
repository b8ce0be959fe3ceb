// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testwait"
)

// failoverBar is the documented time, and some seconds for the next session.
const failoverBar = 40 * time.Second

// failoverClients has each client that promises failover. The commands use Go's Roamer, and kv uses Go's Space.
var failoverClients = []struct{ kind, forms, loads string }{
	{"sub", "spread tls unix evensong evensongs", "idle"},
	{"pub", "spread tls unix evensong evensongs", "sending"},
	{"pub", "spread", "idle flooding"},
	{"join", "spread", "idle sending"},
	{"user", "spread", "idle"},
	{"kv", "spread", "idle"},
	{"roamer", "spread unix evensongs", "idle sending flooding"},
	{"asyncio", "spread unix evensongs", "idle sending flooding"},
	{"select", "spread", "idle sending"},
	{"space", "spread", "idle sending"},
}

// TestSilentDaemon: each client leaves a daemon that fails, and stays with a healthy one. All run at once, because
// they mostly wait.
func TestSilentDaemon(t *testing.T) {
	cables(t)
	t.Parallel()
	faults := []struct {
		name   string
		inject func(d *daemon)
	}{
		{"killed daemon", (*daemon).kill},
		{"dead host", func(d *daemon) { d.c.net.cable(d.i, false); d.kill() }},
		{"hung daemon", (*daemon).hold},
		{"healthy daemon", nil},
	}
	f := newFailovers(t, 1+len(faults))
	clients := make([][]*failoverClient, len(faults))
	for i := range faults {
		clients[i] = f.startClients(f.daemons[1+i])
	}
	f.witness.Abort()
	for i, fault := range faults {
		if fault.inject != nil {
			fault.inject(f.daemons[1+i])
		}
	}
	end := time.Now().Add(failoverBar)
	f.put(f.daemons[0].addr())
	time.Sleep(time.Until(end))
	for i, fault := range faults {
		for _, c := range clients[i] {
			output := c.process.Output()
			want := fault.inject != nil || c.hasData
			if strings.Contains(output, c.moved) != want || !c.process.Running() {
				t.Errorf("%s, %s: want a running client, and %q in its output: %v", fault.name, c.what, c.moved, want)
			}
			if strings.Contains(output, "evensong: probe") || strings.Contains(output, "Traceback") {
				t.Errorf("%s, %s: the output has a probe or an exception", fault.name, c.what)
			}
		}
	}
}

// failovers is a cluster whose first daemon is the spare. All clients run on its host.
type failovers struct {
	*cluster
	ca      string
	witness *client.Conn   // member of a group for each client
	seen    map[string]int // its events in each group
}

type failoverClient struct {
	name, what string
	hasData    bool   // it prints a key, and not its moves
	moved      string // its output when it works after the fault
	process    *testcluster.Process
}

func newFailovers(t *testing.T, daemons int) *failovers {
	t.Helper()
	c, ca := newCluster(t, daemons), testcert.New(t)
	pair := ca.Sign(func(cert *x509.Certificate) {
		for _, d := range c.daemons {
			cert.IPAddresses = append(cert.IPAddresses, net.ParseIP(d.addr()))
		}
	})
	cert, key := pair.Files(t, c.dir, "daemon")
	for _, d := range c.daemons {
		d.env = []string{
			"EVENSONG_TLS_CERTIFICATE=" + cert, "EVENSONG_TLS_KEY=" + key,
			"EVENSONG_DATA_VOTERS=d1", "EVENSONG_LISTEN=" + d.addr() + ":4803",
			"EVENSONG_TOKEN_TIMEOUT=" + testwait.TokenTimeout.String(),
		}
	}
	c.started()
	f := &failovers{cluster: c, ca: ca.File(c.dir), witness: c.daemons[0].dial(testwait.Context(t))}
	f.seen = map[string]int{}
	t.Cleanup(f.witness.Abort)
	f.put("ready")
	return f
}

// put sets the key that the clients of replicated data print.
func (f *failovers) put(value string) {
	line := []string{setup.binary, "kv", "put", "--space", "s", "-s", "unix:" + f.daemons[0].socket(), "m/k", value}
	var err error
	testwait.Until(f.t, func() bool {
		err = testcluster.Run("", line...)
		return err == nil
	}, func() string { return err.Error() })
}

// addressIn returns the daemon's address for clients in one of the forms of failoverClients.
func (d *daemon) addressIn(form string) string {
	switch form {
	case "unix":
		return "unix:" + d.socket()
	case "evensong", "evensongs":
		return form + "://" + d.addr() + ":4803"
	}
	return d.addr() + ":4803"
}

// startClients starts all failoverClients at d, and waits for their sessions.
func (f *failovers) startClients(d *daemon) []*failoverClient {
	var all []*failoverClient
	python := []string{"python3", "-B", "-S", "testdata/failover.py", f.ca}
	for _, row := range failoverClients {
		for form := range strings.FieldsSeq(row.forms) {
			for load := range strings.FieldsSeq(row.loads) {
				spare := f.daemons[0].addressIn(form)
				servers := d.addressIn(form) + "," + spare
				c := &failoverClient{name: fmt.Sprint(d.name, "-", len(all)), what: row.kind + " " + form + " " + load}
				all = append(all, c)
				c.moved, c.hasData = spare, row.kind == "kv" || row.kind == "space"
				if c.hasData {
					c.moved = f.daemons[0].addr()
				}
				f.net.check(f.witness.Join(f.t.Context(), c.name))
				switch row.kind {
				case "sub", "pub", "join", "user", "kv":
					f.awaitGroup(c.name)
					c.process = f.startCommand(c.name, row.kind, form, load, servers)
				default:
					c.moved = c.name + " " + c.moved
					python = append(python, strings.Join([]string{c.name, row.kind, load, servers}, ","))
				}
			}
		}
	}
	f.awaitGroup(all[len(all)-1].name)
	shared := testcluster.Launch(f.t, testcluster.Command(f.net.In(0, python...), "PYTHONPATH=../../../clients/python"))
	for _, c := range all {
		ready := "ready"
		if c.process == nil {
			c.process, ready = shared, c.name+" ready"
		}
		testwait.Until(f.t, func() bool {
			return f.events(c.name) > 1 || (c.hasData && strings.Contains(c.process.Output(), ready))
		}, "no session: ", c.what)
	}
	return all
}

// awaitGroup waits for the witness's own view of a group.
func (f *failovers) awaitGroup(group string) {
	testwait.Until(f.t, func() bool { return f.events(group) > 0 }, "no view of ", group)
}

// events returns how many events of a group the witness has received.
func (f *failovers) events(group string) int {
	for f.witness.Buffered() > 0 {
		ev, err := f.witness.Next(f.t.Context())
		f.net.check(err)
		f.seen[ev.GroupName()]++
	}
	return f.seen[group]
}

// startCommand starts a command that joins a group or sends to it, and feeds it lines until the test ends.
func (f *failovers) startCommand(group, kind, form, load, servers string) *testcluster.Process {
	line, input := []string{setup.binary, kind}, "line\n"
	switch kind {
	case "kv":
		line = append(line, "watch", "--space", "s", "m")
	case "user":
		input = "j " + group + "\n"
	default:
		line = append(line, group)
	}
	if kind != "kv" {
		line = append(line, "-u", group)
	}
	line = append(line, "-s", servers)
	if form == "tls" || form == "evensongs" {
		line = append(line, "--tls", "--ca", f.ca)
	}
	if load == "flooding" {
		input = strings.Repeat("x", 100_000) + "\n"
	}
	stdin, feed, err := os.Pipe()
	f.net.check(err)
	defer stdin.Close()
	f.t.Cleanup(func() { feed.Close() })
	go func() {
		for {
			_, err := feed.WriteString(input)
			if err != nil || load == "idle" {
				return
			}
			time.Sleep(time.Second / 2)
		}
	}()
	cmd := testcluster.Command(f.net.In(0, line...))
	cmd.Stdin = stdin
	return testcluster.Launch(f.t, cmd)
}
