// SPDX-License-Identifier: Apache-2.0

package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/client"
	"evensong/internal/admin"
	"evensong/internal/server/seal"
	"evensong/internal/testing/testtext"
)

// newHosts creates hosts that share only a network: each has its own root directory, with the program and the same
// file. %s in the file is replaced by the daemons. No command gets a flag about the others.
func newHosts(t *testing.T, hosts int, conf string) *cluster {
	t.Helper()
	cables(t)
	c := makeCluster(t, hosts, true)
	var list []string
	for _, d := range c.daemons {
		list = append(list, d.name+" "+d.addr())
	}
	for _, d := range c.daemons {
		d.root = d.path("")
		for _, dir := range []string{"etc/evensong", "tmp"} {
			if err := os.MkdirAll(filepath.Join(d.root, dir), 0o755); err != nil {
				t.Fatal(err)
			}
		}
		d.write("etc/evensong/evensong.conf", fmt.Sprintf(conf, strings.Join(list, "  ")))
		program := filepath.Join(d.root, "evensong")
		t.Cleanup(func() { os.Remove(program) }) // the remains of a failed test do not need it
		if os.Link(setup.binary, program) == nil {
			continue
		}
		b := testtext.ReadFile(t, setup.binary) // another file system
		if err := os.WriteFile(program, b, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// write writes a file on the daemon's host that only its owner can read.
func (d *daemon) write(path, text string) {
	d.c.t.Helper()
	testtext.WriteFile(d.c.t, filepath.Join(d.root, path), text)
}

// onHost is the program on the daemon's host.
func (d *daemon) onHost(args ...string) []string {
	return d.c.net.In(d.i, append([]string{"chroot", d.root, "/evensong"}, args...)...)
}

// hostEnv returns the environment of the packages' service.
func (d *daemon) hostEnv() []string {
	return []string{"PATH=" + os.Getenv("PATH"), "EVENSONG_STATE_DIR=/var/lib/evensong"}
}

// run runs a command on the daemon's host, and returns its output and exit status.
func (d *daemon) run(args ...string) (string, int) {
	d.c.t.Helper()
	line := d.onHost(args...)
	cmd := exec.CommandContext(d.c.t.Context(), line[0], line[1:]...)
	cmd.Env = d.hostEnv()
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		d.c.t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// expect runs a command on the daemon's host. Its output must match the patterns.
func (d *daemon) expect(command string, patterns ...string) {
	d.c.t.Helper()
	out, code := d.run(strings.Fields(command)...)
	for _, p := range patterns {
		if code != 0 || !regexp.MustCompile(p).MatchString(out) {
			d.c.t.Errorf("evensong %s: status %d, want a match of %q in\n%s", command, code, p, out)
		}
	}
}

// with waits until the daemon is in a membership with exactly these.
func (d *daemon) with(names ...string) {
	d.c.t.Helper()
	a := admin.NewClient(filepath.Join(d.root, "run/evensong", d.name+"-4803.admin"), admin.DialOptions{})
	defer a.Close()
	d.c.until(fmt.Sprintf("%s to be with %v", d.name, names), func() bool {
		m, err := a.Members(d.c.t.Context())
		var got []string
		for _, x := range m.Members {
			got = append(got, x.Name)
		}
		return err == nil && slices.Equal(got, names)
	})
}

// Three hosts share a network and a file. Commands without flags on one of them are about the whole cluster.
func TestOneClusterFromAnyHost(t *testing.T) {
	c := newHosts(t, 3, `Spread_Segment unicast:4803 { %s }
DangerousMonitor = true
AdminListen = "0.0.0.0:4899"
AdminTokenFile = /etc/evensong/tokens
`)
	for _, d := range c.daemons {
		d.write("etc/evensong/tokens", "2f9c51d0e8b74a36\n")
		d.start()
	}
	d1, d2, d3 := c.daemons[0], c.daemons[1], c.daemons[2]
	for _, d := range c.daemons {
		d.with("d1", "d2", "d3")
	}
	conn, err := client.Dial(t.Context(), "evensong://unix:"+filepath.Join(d2.root, "tmp/4803"), client.WithName("bob"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.Join(t.Context(), room); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Next(t.Context()); err != nil { // the view: d1 has it, too
		t.Fatal(err)
	}

	d1.expect("status", `(?m)^d1 +ready .*\n^d2 +ready .*\n^d3 +ready `)
	d1.expect("members", `(?m)^d1 .*\n^d2 .*\n^d3 `)
	d1.expect("groups "+room, `#bob#d2`)
	d1.expect("events", `(?m) d1 .*the daemon started`, `(?m) d2 .*the daemon started`, `(?m) d3 .*the daemon started`)
	d1.expect("doctor", `(?m)^d1 +d2 .* ok$`, `(?m)^d3 +d2 .* ok$`)
	page(t, c)

	d1.expect("monitor partition d1,d2/d3", `(?m)^d1 +partitioned: .*\n^d2 +partitioned: .*\n^d3 +partitioned: `)
	d2.with("d1", "d2")
	d3.with("d3")
	d1.expect("monitor heal", `(?m)^d1 .*\n^d2 .*\n^d3 +the partition has ended`)
	d3.with("d1", "d2", "d3")
	d1.expect("drain --admin d3", "drained and stopped")
	d3.await()
	d1.with("d1", "d2")
	d1.expect("set log-level=info --all", `(?m)^d1 .*log level info\n^d2 .*log level info\n^d3 +not asked: it is missing`)
	if out, code := d1.run("status", "--all"); code != 1 || !strings.Contains(out, "did not answer: d3") {
		t.Errorf("evensong status --all without d3: status %d\n%s", code, out)
	}
}

// page requests the page from the first host, and the data that it shows: all daemons.
func page(t *testing.T, c *cluster) {
	t.Helper()
	browser := c.net.web(1, 10*time.Second)
	get := func(path string) []byte {
		t.Helper()
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+c.net.addr(0)+":4899"+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer 2f9c51d0e8b74a36")
		answer, err := browser.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		b, err := io.ReadAll(answer.Body)
		if err != nil || answer.StatusCode != http.StatusOK {
			t.Fatalf("%s: %s, %v\n%s", path, answer.Status, err, b)
		}
		return b
	}
	if b := get("/"); !strings.Contains(string(b), "<title>Evensong</title>") {
		t.Errorf("the page:\n%s", b)
	}
	var all admin.Answers
	if err := json.Unmarshal(get("/v1/all/status"), &all); err != nil || len(all.Daemons) != 3 {
		t.Fatalf("%+v, %v", all, err)
	}
	for _, d := range all.Daemons {
		if d.Error != nil {
			t.Errorf("the page lacks %s: %v", d.Name, d.Error)
		}
	}
}

// The doctor names each fault of a network, and what to do.
func TestDoctorNamesFaults(t *testing.T) {
	const file, keyFile = "etc/evensong/evensong.conf", "etc/evensong/cluster.key"
	c := newHosts(t, 6, "Spread_Segment unicast:4803 { %s }\nClusterKeyFile = /"+keyFile+"\n")
	key := seal.Format(seal.Draw())
	for _, d := range c.daemons {
		d.write(keyFile, key+"\n")
	}
	d1, d2, d4, d5 := c.daemons[0], c.daemons[1], c.daemons[3], c.daemons[4]
	finds := func(args string, patterns ...string) {
		t.Helper()
		out, code := d1.run(strings.Fields(args)...)
		for _, p := range patterns {
			if code != 1 || !regexp.MustCompile(p).MatchString(out) {
				t.Errorf("%s: status %d, want a match of %q in\n%s", args, code, p, out)
			}
		}
	}

	// Before the first daemon starts, only d2 runs, and loses most datagrams.
	d2.env = []string{"EVENSONG_LOSS=0.6"}
	d2.start()
	d2.with("d2")
	finds("doctor -c /"+file,
		`pings between d1 and d2 get lost\n  on the host of d1`,
		`the host of d3, d4, d5, d6 rejects UDP port 4803\n  on the host of d3, d4, d5, d6, start the daemon`)
	d2.kill()
	d2.env = nil

	c.net.must("", "ip", "-n", c.net.sw, "link", "set", port(1), "mtu", "1400") // d2 gets no long packets
	for _, from := range []int{0, 1, 4} {
		c.net.cut(from, 2) // d3 hears no daemon that it could be with
	}
	d4.write(keyFile, seal.Format(seal.Draw())+"\n")
	d5.write(file, fmt.Sprintf("Spread_Segment unicast:4803 { d1 %s  d2 %s  d5 %s }\nClusterKeyFile = /%s\n", d1.addr(), d2.addr(), d5.addr(), keyFile))
	c.net.cable(5, false)
	c.net.must("", "ip", "-n", c.net.ns(0), "neigh", "del", c.net.addr(5), "dev", "e0") // as on a real host
	c.start(c.daemons[:5]...)
	d1.with("d1", "d2", "d5")
	c.until("d1 to notice that d3 does not answer", func() bool {
		return d1.said("ignoring encrypted datagrams from a daemon that does not answer")
	})
	finds("doctor",
		`d1.* to d2: IP packets of 1400 bytes arrive, but longer ones get lost.*\n.* on the host of d1.*: ip link set dev e0 mtu 1400`,
		`datagrams of d1.* do not arrive at d3\n  on the host of d3, permit them.* to any port 4803`,
		`d1.* and d4 have different cluster keys\n  copy the file of ClusterKeyFile`,
		`d5: uses a different configuration file than d1.*\n  copy the right file`,
		`no way from d1.* to d6\n  start the host.* ping -c 3 10\.99\.0\.6`)
}
