// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"log/slog"
	"strings"
	"testing"
)

// A member with peers on other hosts and no key warns once, with and without a Logger.
func TestMissingKeyIsLogged(t *testing.T) {
	lines := captureLog(t)
	for _, row := range []struct {
		peers, key string
		want       int
	}{
		{"b.invalid", "", 1},
		{"b.invalid", strings.Repeat("0123456789abcdef", 4), 0},
		{"localhost:1 127.0.0.1:2", "", 0},
		{"", "", 0},
	} {
		for _, logger := range []*slog.Logger{nil, slog.Default()} {
			cfg := Config{Name: "a", PeerHosts: strings.Fields(row.peers), ClusterKey: row.key, Logger: logger}
			_, _, err := cfg.assemble(t.Context())
			check(err)
			got := lines.Take()
			if strings.Count(got, "no cluster key") != row.want || strings.Count(got, "Config.ClusterKey") < row.want {
				t.Errorf("%+v: the log has %q", row, got)
			}
		}
	}
}
