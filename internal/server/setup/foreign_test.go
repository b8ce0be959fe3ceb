// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"bytes"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
)

// TestForeignAddress: a daemon warns if its address does not belong to this machine, unless the configuration has
// addresses to bind.
func TestForeignAddress(t *testing.T) {
	for _, r := range []struct {
		addr, bind string
		warned     bool
	}{
		{"192.0.2.1", "", true}, // for documentation: no machine has it
		{"2001:db8::1", "", true},
		{"192.0.2.1", "0.0.0.0:4803", false},
		{"127.0.0.1", "", false},
	} {
		c := *parse(t, "Spread_Segment unicast { a "+r.addr+" }")
		if r.bind != "" {
			c.Local.Bind = []netip.AddrPort{netip.MustParseAddrPort(r.bind)}
		}
		var log bytes.Buffer
		cfg, _, err := Assemble(&c, 0, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatal(err)
		}
		if said := strings.Contains(log.String(), "the address of this daemon in the file is not an address of this machine"); said != r.warned || cfg.Admin.Foreign != r.warned {
			t.Errorf("%s, --bind %q: warned %v, shown %v; want %v\n%s", r.addr, r.bind, said, cfg.Admin.Foreign, r.warned, log.String())
		}
	}
}
