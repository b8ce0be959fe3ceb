// SPDX-License-Identifier: Apache-2.0

package config

import (
	"context"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

// withDeadName is a resolver that never answers for the name "dead".
type withDeadName struct{ hosts }

func (r withDeadName) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	if host == "dead" {
		<-ctx.Done()
	}
	return r.hosts.LookupNetIP(ctx, network, host)
}

func TestDeadNameHidesNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := mustParse(t, "Spread_Segment 10.0.0.255:4803 {\n a 10.0.0.1\n dead\n good\n}")
		list, err := Embed(Config{Daemons: []Daemon{{Host: "dead"}, {Host: "good"}}}, nil,
			func() (string, error) { return "a", nil })
		if err != nil {
			t.Fatal(err)
		}
		for _, written := range []Config{file, list} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			c, err := Resolve(ctx, written, withDeadName{hosts{"good": "10.0.0.3"}})
			cancel()
			good := c.Daemons[2]
			isResolved := good.Addr.Addr().IsValid() || len(good.Addrs) > 0
			if err != nil || !isResolved {
				t.Errorf("the name after the dead one: %+v, %v", good, err)
			}
		}
	})
}
