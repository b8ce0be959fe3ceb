// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"evensong/internal/admin/history"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/node"
	"evensong/internal/server/config"
	"evensong/internal/server/control"
	"evensong/internal/server/host"
	"evensong/internal/server/transport"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// local is a daemon on loopback without clients.
var local = host.Config{Name: "a", Transport: transport.Config{Bind: netip.MustParseAddrPort("127.0.0.1:0")}}

// machine builds the machine of a daemon without peers.
func machine(b host.Boot) (host.Machine, error) { return newMachine("a", b) }

func newMachine(name string, b host.Boot) (*node.Machine, error) {
	return node.New(node.Config{Me: evs.ProcID{Name: name, Inc: b.Incarnation}, Accelerated: true}, b.Rand, 0)
}

// stubborn does not leave its cluster.
type stubborn struct{ *node.Machine }

func (s stubborn) Unwrap() *node.Machine            { return s.Machine }
func (stubborn) Leave(time.Duration, *host.Effects) {}

// TestRun: a daemon ends at the second signal at once, at the end of the context, and after a drain.
func TestRun(t *testing.T) {
	signals := make(chan os.Signal)
	ran := make(chan error)
	go func() {
		ran <- Run(context.Background(), Config{Config: local}, func(b host.Boot) (host.Machine, error) {
			m, err := newMachine("a", b)
			return stubborn{m}, err
		}, signals)
	}()
	signals <- os.Interrupt
	signals <- os.Interrupt
	if err := <-ran; err != nil {
		t.Error(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if err := Run(ctx, Config{Config: local}, machine, nil); err != nil {
		t.Error(err)
	}
	var log bytes.Buffer
	cfg := Config{Config: local, Started: func(d *Daemon) { _ = d.control.Drain(context.Background(), 0) }}
	cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	if err := Run(t.Context(), cfg, machine, nil); err != nil {
		t.Error(err)
	}
	if !strings.HasSuffix(log.String(), "msg=stopped\n") {
		t.Errorf("the log does not end with the daemon's end:\n%s", log.String())
	}
}

func TestAnnounced(t *testing.T) {
	at := func(list ...string) (out []netip.AddrPort) {
		for _, s := range list {
			out = append(out, netip.MustParseAddrPort(s))
		}
		return out
	}
	self := netip.MustParseAddr("10.0.0.7")
	for _, c := range []struct {
		listen []netip.AddrPort
		self   netip.Addr
		want   string
	}{
		{nil, self, "[]"},
		{at("[::]:4803"), self, "[10.0.0.7:4803]"},
		{at("0.0.0.0:1", "127.0.0.1:2"), self, "[10.0.0.7:1 127.0.0.1:2]"},
		{at("[::]:4803", "[fe80::1]:5"), netip.Addr{}, "[[fe80::1]:5]"},
		{at("[::]:4803"), netip.IPv4Unspecified(), "[]"},
	} {
		if got := fmt.Sprint(announced(c.listen, c.self)); got != c.want {
			t.Errorf("%v of %v: %s, want %s", c.listen, c.self, got, c.want)
		}
	}
}

// Budgets shrink with the memory and never grow; what an operator has given stays.
func TestBudgets(t *testing.T) {
	for _, r := range []struct {
		bytes, given int64
		queue, input int
	}{
		{math.MaxInt64, 0, 512 << 20, 64 << 20},
		{2 << 30, 0, 512 << 20, 64 << 20},
		{200 << 20, 0, 50 << 20, 6400 << 10},
		{200 << 20, 300 << 20, 300 << 20, 6400 << 10},
		{100, 0, 1 << 20, 1 << 20},
	} {
		n := node.Config{Memory: r.bytes, QueueMemory: int(r.given)}.WithDefaults()
		if n.QueueMemory != r.queue || n.InputMemory != r.input {
			t.Errorf("with %d bytes: %d for queues and %d for input, want %d and %d", r.bytes, n.QueueMemory, n.InputMemory, r.queue, r.input)
		}
	}
}

// A daemon remembers its earlier runs. Each line of its log names it, because several daemons can share a log.
func TestHistorySurvivesRestart(t *testing.T) {
	c := config.Config{Local: config.Local{Name: "a", Listen: []string{}, UnixSockets: []string{}, StateDir: t.TempDir()}, Admin: config.Admin{Socket: config.NoSocket}}
	c.SetDaemons([]config.Daemon{{Name: "a", Addr: netip.MustParseAddrPort("127.0.0.1:0")}})
	var log *history.Log
	var lines testtext.Buffer
	for range 2 {
		cfg, build, err := Assemble(&c, 0, slog.New(slog.NewTextHandler(&lines, nil)))
		if err != nil {
			t.Fatal(err)
		}
		h, err := Start(cfg, build)
		if err != nil {
			t.Fatal(err)
		}
		log = h.History()
		testwait.Until(t, func() bool { m, _ := h.Members(t.Context()); return len(m) == 1 }, "a ring")
		if err := h.Close(); err != nil {
			t.Fatal(err)
		}
	}
	for line := range strings.SplitSeq(strings.TrimSuffix(lines.String(), "\n"), "\n") {
		if strings.Count(line, " proc=a") != 1 {
			t.Errorf("the line %q does not name the daemon once", line)
		}
	}
	p, _ := log.Page(history.Query{Limit: 100})
	var got []string
	for _, e := range p.Events {
		_, kind, _ := strings.Cut(string(e), `"kind":"`)
		kind, _, _ = strings.Cut(kind, `"`)
		if k := history.Kind(kind); k != history.Stall && k != history.Overload { // a busy machine causes these
			got = append(got, kind)
		}
	}
	got = slices.Compact(got) // a daemon alone may form two rings
	if want := []string{"start", "membership", "stop", "start", "membership", "stop"}; !slices.Equal(got, want) || p.Daemon != "a" {
		t.Errorf("daemon %q: %q, want %q", p.Daemon, got, want)
	}
}

// TestAdminErrors: the error names the wrong address of an admin API.
func TestAdminErrors(t *testing.T) {
	dir := t.TempDir()
	token := dir + "/token"
	if err := os.WriteFile(token, []byte("0123456789abcdef"), 0o644); err != nil {
		t.Fatal(err)
	}
	testtext.WriteFile(t, dir+"/file", "")
	for name, row := range map[string]struct {
		admin control.Config
		want  error
		text  string
	}{
		"TCP without a token":     {control.Config{Listen: []string{"127.0.0.1:0"}}, host.ErrConfig, "needs a token file"},
		"token for all to read":   {control.Config{Listen: []string{"127.0.0.1:0"}, TokenFile: token}, host.ErrConfig, "chmod 600"},
		"certificate without key": {control.Config{CertFile: "x"}, host.ErrConfig, "a certificate and its key"},
		"a file is there":         {control.Config{Socket: dir + "/file"}, host.ErrBind, "but is not a socket"},
		"no directory":            {control.Config{Socket: dir + "/file/a.admin"}, host.ErrBind, "admin socket"},
	} {
		_, err := Start(Config{Config: local, Admin: row.admin}, machine)
		if !errors.Is(err, row.want) || !strings.Contains(err.Error(), row.text) {
			t.Errorf("%s: %v; want %v with %q", name, err, row.want, row.text)
		}
	}
	h, err := Start(Config{Config: local, Admin: control.Config{Socket: dir + "/file", Optional: true}}, machine)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	if at := h.AdminAddrs(); len(at) != 0 {
		t.Errorf("an optional socket that cannot be made is at %v", at)
	}
}
