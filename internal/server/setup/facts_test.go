// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"evensong/internal/server/config"
)

func TestComparedTimers(t *testing.T) {
	var near config.Config
	wide := config.Config{Wide: true}
	lan := config.Config{Wide: true, Timers: config.Timers{Profile: config.ProfileLAN}}
	wan := config.Config{Timers: config.Timers{Profile: config.ProfileWAN}}
	second := config.Config{Timers: config.Timers{TokenTimeout: time.Second}}
	assemble := func(c config.Config) ([]byte, func([]byte, []string) []string) {
		c.SetDaemons([]config.Daemon{{Name: "a", Addr: netip.MustParseAddrPort("127.0.0.1:4803")}})
		n, compare, err := nodeConfig(&c, 0, &config.Access{})
		if err != nil {
			t.Fatal(err)
		}
		return n.Facts, compare
	}
	for i, row := range []struct {
		here, there config.Config
		want        string
	}{
		{near, wide, ""},
		{wide, near, ""},
		{wide, lan, ""},
		{wan, wan, ""},
		{lan, wide, "timer settings differ: a sets TimerProfile,"},
		{wan, near, "timer settings differ: a sets TimerProfile,"},
		{wide, second, "TokenTimeout differs: a has 250ms, the other daemon has 1s"},
		{second, near, "TokenTimeout differs: a has 1s, the other daemon has 250ms"},
	} {
		_, compare := assemble(row.here)
		theirs, _ := assemble(row.there)
		got := strings.Join(compare(theirs, nil), "; ")
		if !strings.HasPrefix(got, row.want) || (got == "") != (row.want == "") {
			t.Errorf("row %d: got %q, want %q", i, got, row.want)
		}
	}
}
