// SPDX-License-Identifier: Apache-2.0

package setup_test

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"evensong/internal/server/config"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
)

// What package config takes and the protocols refuse is still the configuration's fault: exit status 3, and not 1.
func TestAssembleRefuses(t *testing.T) {
	for _, r := range []struct {
		name   string
		timers config.Timers
		ring   config.Ring
		ok     bool
	}{
		{name: "defaults", ok: true},
		{name: "token timeout", timers: config.Timers{TokenTimeout: 5 * time.Millisecond}},
		// A daemon starts with every file that Spread accepts. Timers that do not fit together are adjusted.
		{name: "join interval alone", timers: config.Timers{Join: 100 * time.Millisecond}, ok: true},
		{name: "short gather", timers: config.Timers{Gather: 10 * time.Millisecond}, ok: true},
		{name: "short hurry", timers: config.Timers{Hurry: time.Millisecond}, ok: true},
		{name: "windows without limit", ring: config.Ring{Global: 999999, Personal: 500000, AcceleratedWindow: 400000}, ok: true},
	} {
		c := config.Config{Timers: r.timers, Ring: r.ring}
		c.SetDaemons([]config.Daemon{{Name: "a", Addr: netip.MustParseAddrPort("127.0.0.1:4803")}})
		_, build, err := setup.Assemble(&c, 0, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatalf("%s: %v", r.name, err)
		}
		m, err := build(host.Boot{Incarnation: 1, Rand: rand.New(rand.NewPCG(1, 1))})
		if r.ok && (err != nil || m == nil) || !r.ok && (!errors.Is(err, host.ErrConfig) || m != nil) {
			t.Errorf("%s: machine %v, error %v", r.name, m != nil, err)
		}
		if err := setup.Check(&c); (err == nil) != r.ok {
			t.Errorf("%s: Check says %v", r.name, err)
		}
	}
}
