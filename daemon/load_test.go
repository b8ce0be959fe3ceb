// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/testing/testtext"
)

// write makes a file, with the name of a configuration file.
func write(t *testing.T, text string) string {
	t.Helper()
	return testtext.TempFile(t, "spread.conf", text)
}

const twoDaemons = "Spread_Segment 127.0.0.1:4803 {\n a 127.0.0.1\n b 127.0.0.2\n}\n"

// TestLoadFaults: a missing and a faulty file are errors of Load, a wrong name and a field that a file has are errors
// of Start.
func TestLoadFaults(t *testing.T) {
	if _, err := Load(filepath.Join(t.TempDir(), "spread.conf")); !errors.Is(err, ErrConfig) || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing file: %v", err)
	}
	if _, err := Load(""); !errors.Is(err, ErrConfig) {
		t.Errorf("no path: %v", err)
	}
	_, err := Load(write(t, twoDaemons+"Window = many\nPacketBytes = few\n"))
	if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), "spread.conf:5") || !strings.Contains(err.Error(), "spread.conf:6") {
		t.Errorf("faulty file: %v", err)
	}
	for want, set := range map[string]func(*Config){
		`there is no daemon "c"`:                 func(c *Config) { c.Name = "c" },
		"belongs in the configuration file":      func(c *Config) { c.Name, c.Cluster = "a", "blue" },
		"a field is set that belongs in the con": func(c *Config) { c.PeerHosts = []string{"b"} },
	} {
		cfg, err := Load(write(t, twoDaemons))
		if err != nil {
			t.Fatal(err)
		}
		set(&cfg)
		_, err = Start(t.Context(), cfg)
		if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// TestLoadAsServe: a daemon from a file runs with the configuration that "evensong serve" has with that file and the
// corresponding flags, also after a reload.
func TestLoadAsServe(t *testing.T) {
	path, dir := write(t, twoDaemons+"Window = 50\nClientTimeout = 10000\n"), t.TempDir()
	values := serveFlags("--name=b", "--bind=127.0.0.2:4803", "--listen=127.0.0.2:4803", "--unix-socket=/x/y",
		"--max-clients=7", "--client-bytes=1MiB", "--state-dir="+dir)
	serve, err := config.Read(path, values, func(string) (string, bool) { return "", false }, os.Hostname)
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := Load(path)
	if err != nil {
		t.Fatal(err)
	}
	a := netip.MustParseAddrPort("127.0.0.2:4803")
	cfg.Name, cfg.Bind, cfg.Listen, cfg.Unix, cfg.MaxSessions, cfg.SessionBytes, cfg.StateDir = "b", a, []netip.AddrPort{a}, []string{"/x/y"}, 7, 1<<20, dir
	embedded, self, err := cfg.located(t.Context())
	if err != nil || self != 1 {
		t.Fatal(self, err)
	}
	again, err := cfg.reread()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []*config.Config{embedded, &again} {
		if diff := cmp.Diff(serve.Local, c.Local, cmp.Comparer(func(a, b netip.AddrPort) bool { return a == b })); diff != "" {
			t.Error(diff)
		}
		if diff := nodeDiff(&serve, c, self, host.Boot{}); diff != "" {
			t.Error(diff)
		}
	}
}
