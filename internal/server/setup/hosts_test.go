// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

// The hosts have all addresses of each daemon and of this machine, and follow the resolver.
func TestHostsOfDaemons(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dns := &table{hosts: map[string]string{"c.example": "fd00::3 10.0.0.3"}}
		const file = "Spread_Segment unicast {\na 10.0.0.1\nb 10.0.0.2 { D 10.0.0.2  C 10.1.0.2 }\nc = c.example\n}\n"
		c := dns.resolve(t, file)
		peers := peersOf(&c, 0)
		peers.Resolver = dns
		peers.Here = func() ([]netip.Addr, error) { return addrsOf("10.0.0.1 10.1.0.1"), nil }
		f := newFinder(&peers, []netip.AddrPort{c.Daemons[0].Addr}, slog.New(slog.DiscardHandler))
		told := make(chan string, 10)
		f.setHosts = func(_ context.Context, hosts []netip.Addr) { told <- fmt.Sprint(hosts) }
		go f.run(t.Context(), func(context.Context, []netip.AddrPort) (search, error) { return search{isAlone: true}, nil })
		if got := <-told; got != "[10.0.0.1 10.0.0.2 10.0.0.3 10.1.0.1 10.1.0.2 fd00::3]" {
			t.Errorf("at the start: %s", got)
		}
		dns.set("c.example", "10.0.0.9")
		time.Sleep(time.Minute)
		if got := <-told; got != "[10.0.0.1 10.0.0.2 10.0.0.9 10.1.0.1 10.1.0.2]" || len(told) > 0 {
			t.Errorf("after a move: %s, and %d more calls", got, len(told))
		}
	})
}
