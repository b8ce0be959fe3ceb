// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"evensong/internal/server/config"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testtext"
)

// TestClientAddresses: with a file, a daemon listens for clients at all addresses (N8), unless the file or the command
// line restricts it. Daemon traffic of a loopback daemon stays on loopback.
func TestClientAddresses(t *testing.T) {
	const sample = "Spread_Segment 127.0.0.255:4803 { localhost 127.0.0.1 }"
	for _, r := range []struct{ file, bind, listen, clients, daemons string }{
		{sample, "", "", "[::]:4803", "127.0.0.1:4803"},
		{sample, "127.0.0.1:4803", "", "127.0.0.1:4803", "127.0.0.1:4803"},
		{sample, "0.0.0.0:4803", "", "[::]:4803", "0.0.0.0:4803"},
		{sample, "", "127.0.0.1:5000", "127.0.0.1:5000", "127.0.0.1:4803"},
		{"Spread_Segment unicast { localhost ::1 }", "", "", "[::]:4803", "[::1]:4803"},
		{"Spread_Segment 127.0.0.255 { localhost 127.0.0.1 { C 127.0.0.1  D 127.0.0.1 } }", "", "", "127.0.0.1:4803", "127.0.0.1:4803"},
		{"Spread_Segment 10.0.0.255 { localhost 10.0.0.1 }", "", "", "[::]:4803", "0.0.0.0:4803"},
		{"Spread_Segment 10.0.0.255 { localhost 10.0.0.1 }", "127.0.0.1:4803", "", "127.0.0.1:4803", "127.0.0.1:4803"},
		// Several daemons on one machine: those that share a port share no address.
		{"Spread_Segment 127.0.0.255 { localhost 127.0.0.1\n b 127.0.0.2 }", "", "", "127.0.0.1:4803", "127.0.0.1:4803"},
		{"Spread_Segment unicast { localhost 127.0.0.1 }\nSpread_Segment unicast:4804 { b 127.0.0.1 }", "", "", "[::]:4803", "127.0.0.1:4803"},
	} {
		h, err := assembled(t, r.file, "localhost", func(c *config.Config) {
			if r.bind != "" {
				c.Local.Bind = []netip.AddrPort{netip.MustParseAddrPort(r.bind)}
			}
			if r.listen != "" {
				c.Local.Listen = []string{r.listen}
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		if want := []netip.AddrPort{netip.MustParseAddrPort(r.clients)}; !slices.Equal(h.Listen, want) || h.Transport.Bind.String() != r.daemons {
			t.Errorf("%s, bind %q, listen %q: clients at %v, daemons at %v, want %s and %s", r.file, r.bind, r.listen, h.Listen, h.Transport.Bind, r.clients, r.daemons)
		}
	}
}

// TestUsualSockets: a default socket that cannot be made is a warning.
func TestUsualSockets(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the usual places are others")
	}
	dir := testcluster.ShortDir(t)
	file := filepath.Join(dir, "file")
	testtext.WriteFile(t, file, "")
	var log *testtext.Buffer
	start := func(usual ...string) (*setup.Daemon, error) {
		log = &testtext.Buffer{}
		c := config.Config{Daemons: []config.Daemon{{Name: "a", Addr: netip.MustParseAddrPort("127.0.0.1:0")}},
			Segments: []config.Segment{{Kind: config.Unicast, Daemons: []int{0}}}}
		h, build, err := setup.Assemble(&c, 0, slog.New(slog.NewTextHandler(log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		h.UnixUsual = usual
		return setup.Start(h, build)
	}
	good := filepath.Join(dir, "4803")
	if err := os.Symlink(dir, filepath.Join(dir, "again")); err != nil {
		t.Fatal(err)
	}
	for _, other := range []string{filepath.Join(file, "4803"), file, filepath.Join(dir, strings.Repeat("x", 150)), "/proc/no-such-dir/4803"} {
		h, err := start(good, other)
		if err != nil {
			t.Fatalf("%s: %v", other, err)
		}
		if _, err := os.Lstat(good); err != nil || strings.Count(log.String(), "cannot create this Unix socket for clients") != 1 {
			t.Errorf("%s: %v\n%s", other, err, log)
		}
		if _, err := start(good); err == nil || !strings.Contains(err.Error(), "another daemon uses this socket") {
			t.Errorf("a second daemon at a socket in use: %v", err)
		}
		h.Close()
	}
	// RuntimeDir = /tmp means the same socket twice.
	h, err := start(good, filepath.Join(dir, "again", "4803"))
	if err != nil || strings.Contains(log.String(), "WARN") {
		t.Fatalf("%v\n%s", err, log)
	}
	h.Close()
}

// TestPreflight: config check warns as a start would, and creates nothing.
func TestPreflight(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("files cannot be judged without trying")
	}
	dir := t.TempDir()
	for _, r := range []struct{ lines, want string }{
		{"EventLogFile = " + dir + "/none/log", "EventLogFile: " + dir + "/none: no such file"},
		{"EventLogFile = " + dir, "EventLogFile: " + dir + " is a directory"},
		{"EventLogFile = " + dir + "/log", ""},
		{"RuntimeDir = /etc/passwd/run", "Unix socket for clients: "},
		{"RuntimeDir = " + dir + "/" + strings.Repeat("x", 100), "too long for a socket"},
		{"RuntimeDir = /tmp", ""},
		{"DaemonUser = root", "DaemonUser is root"},
		{"DaemonUser = 4200017", ""},
		{"DaemonUser = no-such-user", "create it"},
	} {
		c := parse(t, "Spread_Segment 127.0.0.255:14803 { a 127.0.0.1 }\n"+r.lines+"\n")
		var got []string
		for _, p := range setup.Preflight(c, 0) {
			if p.Severity == config.Warning {
				got = append(got, p.Text)
			} else if !strings.Contains(p.String(), "port 14803") || !strings.Contains(p.Hint, "--listen 127.0.0.1:14803") {
				t.Errorf("%v", p)
			}
		}
		if r.want == "" && len(got) > 0 || r.want != "" && (len(got) != 1 || !strings.Contains(got[0], r.want)) {
			t.Errorf("%s: %q, want %q", r.lines, got, r.want)
		}
		if other := setup.Preflight(c, -1); len(other) != 1 {
			t.Errorf("%s: for another machine it says %v", r.lines, other)
		}
	}
	if left, _ := os.ReadDir(dir); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}
