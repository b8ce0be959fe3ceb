// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"strings"
	"testing"

	"evensong/internal/proto/ring"
	"evensong/internal/server/config"
	"evensong/internal/server/host"
)

// sitesFile returns a configuration with one segment for each address.
func sitesFile(t *testing.T, addrs, settings string) *config.Config {
	t.Helper()
	for i, a := range strings.Fields(addrs) {
		settings += fmt.Sprintf("\nSpread_Segment unicast:4803 { d%d %s }\n", i, a)
	}
	c, err := config.Parse("f", []byte(settings))
	if err != nil {
		t.Fatal(err)
	}
	return &c
}

// Only a wide area gets the windows and buffers for a long path, and the windows of a file win.
func TestWideWindows(t *testing.T) {
	for _, x := range []struct {
		addrs, settings     string
		far, input, sockets int
	}{
		{"10.1.0.1 10.2.0.1", "", ring.DefaultTuneFar, wideInputBytes, wideBufferBytes},
		{"10.1.0.1 10.2.0.1", "PersonalWindow = 30", 0, 0, wideBufferBytes},
		{"10.1.0.1 10.1.0.2", "", 0, 0, 0},
	} {
		c := sitesFile(t, x.addrs, x.settings)
		n, err := NodeConfig(c, 0, host.Boot{})
		if err != nil {
			t.Fatal(err)
		}
		sockets := transportConfig(c, 0, slog.New(slog.DiscardHandler), netip.AddrPort{}, nil).BufferBytes
		if n.Ring.TuneFar != x.far || n.InputBytes != x.input || sockets != x.sockets {
			t.Errorf("%+v: window %d, input %d, sockets %d", x, n.Ring.TuneFar, n.InputBytes, sockets)
		}
	}
}

// The packages and the manual permit the largest buffer that a daemon requests, so that no daemon warns.
func TestSysctlPermitsWideBuffer(t *testing.T) {
	for _, file := range []string{"release/files/sysctl.conf", "docs/install.md"} {
		b, err := os.ReadFile("../../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		want := fmt.Sprint("net.core.rmem_max=", wideBufferBytes)
		if !strings.Contains(strings.ReplaceAll(string(b), " ", ""), want) {
			t.Errorf("%s does not set %s", file, want)
		}
	}
}

// "config check" and the log warn if one of three sites has a majority of the default voters.
func TestSiteVoters(t *testing.T) {
	const four = "10.1.0.1 10.1.0.2 10.1.0.3 10.1.0.4 10.2.0.1 10.2.0.2 10.2.0.3 "
	for _, x := range []struct{ addrs, settings, want string }{
		{four + "10.3.0.1", "", "DataVoters = { d0 d4 d7 }"},
		{four + "10.3.0.1 10.4.0.1", "", "DataVoters = { d0 d4 d7 }"},
		{four + "10.3.0.1", "DataVoters = { d0 d1 d2 }", ""},
		{four + "10.3.0.1", "TimerProfile = LAN", ""},
		{four, "", ""}, // of two sites, one always has the majority
		{"10.1.0.1 10.1.0.2 10.1.0.3 10.2.0.1 10.2.0.2 10.2.0.3 10.3.0.1 10.3.0.2", "", ""},
	} {
		c := sitesFile(t, x.addrs, x.settings)
		var log strings.Builder
		LogWarnings(slog.New(slog.NewTextHandler(&log, nil)), c)
		for _, got := range []string{fmt.Sprint(Preflight(c, -1)), log.String()} {
			if strings.Contains(got, "default voters") != (x.want != "") || !strings.Contains(got, x.want) {
				t.Errorf("%+v: %s", x, got)
			}
		}
	}
}
