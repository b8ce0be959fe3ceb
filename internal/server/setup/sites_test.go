// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"evensong/internal/server/config"
	"evensong/internal/server/transport"
	"evensong/internal/testing/testtext"
)

// sitesFile returns a configuration with one segment for each address.
func sitesFile(t *testing.T, addrs, settings string) *config.Config {
	t.Helper()
	for i, a := range strings.Fields(addrs) {
		settings += fmt.Sprintf("\nSpread_Segment unicast:4803 { d%d %s }\n", i, a)
	}
	return parse(t, settings)
}

// Windows follow the distance whatever the addresses are, and the windows and timers of a file win.
func TestWindowsIgnoreAddresses(t *testing.T) {
	for _, addrs := range []string{"10.1.0.1 10.2.0.1", "10.1.0.1 10.1.0.2"} {
		tuned := RingConfig(sitesFile(t, addrs, ""))
		if tuned.LargestWindow() != 512 || tuned.FixedRetransmit {
			t.Errorf("%s without settings: %+v", addrs, tuned)
		}
		set := RingConfig(sitesFile(t, addrs, "PersonalWindow = 30\nHurryTimeout = 40"))
		if set.Tune != 0 || !set.FixedRetransmit {
			t.Errorf("%s with settings: %+v", addrs, set)
		}
	}
}

// The packages and the manual permit the send buffer, and twice the receive buffer.
func TestSysctlPermitsWideBuffer(t *testing.T) {
	for _, file := range []string{"release/files/sysctl.conf", "docs/install.md"} {
		b := testtext.ReadFile(t, "../../../"+file)
		for _, want := range []string{
			fmt.Sprint("net.core.rmem_max=", 2*transport.DefaultBufferBytes),
			fmt.Sprint("net.core.wmem_max=", transport.Config{}.WantedSendBuffer()),
		} {
			if !strings.Contains(strings.ReplaceAll(string(b), " ", ""), want) {
				t.Errorf("%s does not set %s", file, want)
			}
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
