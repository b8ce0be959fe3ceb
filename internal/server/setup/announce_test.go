// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"fmt"
	"net/netip"
	"testing"

	"evensong/internal/server/config"
)

func TestAnnouncedNames(t *testing.T) {
	at := netip.MustParseAddrPort
	named := []config.Daemon{{Name: "a", Host: "db1", Addr: at("10.0.0.1:1")}}
	peer := func(host, ip string) []config.Daemon {
		return []config.Daemon{{Name: "db1"}, {Host: host, Addrs: []netip.Addr{netip.MustParseAddr(ip)}}}
	}
	for _, row := range []struct {
		daemons      []config.Daemon
		listen, want string // the names and the wildcard port
	}{
		{named, "[::]:7", "[db1:7] 0"},
		{named, "10.0.0.1:7", "[db1:7] 0"},
		{named, "10.9.9.9:7", "[] 0"},
		{named, "127.0.0.1:7", "[] 0"},
		{[]config.Daemon{{Name: "a", Host: "localhost"}}, "[::]:7", "[] 7"},
		{[]config.Daemon{{Name: "db1"}, {Host: "db10"}, {Host: "db1.example"}}, "[::]:7", "[db1.example:7] 7"},
		{peer("db1", "127.0.1.1"), "[::]:7", "[db1:7] 7"},
		{peer("db1", "203.0.113.99"), "[::]:7", "[] 7"},
	} {
		listen := []netip.AddrPort{at(row.listen)}
		names := announcedNames(&config.Config{Daemons: row.daemons}, 0, listen)
		got := fmt.Sprint(names, wildcardPort(listen, row.daemons[0].Addr.Addr()))
		if got != row.want {
			t.Errorf("%+v: %s", row, got)
		}
	}
}
