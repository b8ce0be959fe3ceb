// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testrig"
)

// slowDNS has the time after which each name resolves to 127.0.0.1. Other names do not exist.
type slowDNS map[string]time.Duration

func (dns slowDNS) LookupNetIP(ctx context.Context, _, host string) ([]netip.Addr, error) {
	delay, exists := dns[host]
	if !exists {
		return nil, errors.New("no such host")
	}
	select {
	case <-time.After(delay):
		return []netip.Addr{netip.MustParseAddr("127.0.0.1")}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// useSlowDNS replaces the resolver of Start. The result replaces the resolver of the running daemon.
func useSlowDNS(t *testing.T) testrig.Edit {
	dns := slowDNS{"quick": 5 * time.Millisecond, "slow": 3 * time.Second, "slower": 4 * time.Second, "dead": time.Hour}
	before := resolver
	resolver = dns
	t.Cleanup(func() { resolver = before })
	return func(c *setup.Config) { c.Peers.Resolver = dns }
}

func TestFirstRingWaitsForLookup(t *testing.T) {
	for _, row := range []struct {
		hosts   string
		wait    time.Duration
		members int
	}{
		{"127.0.0.1", 0, 2},
		{"quick", 5 * time.Millisecond, 2},
		{"slow slower", 4 * time.Second, 2},
		{"unknown quick", 5 * time.Millisecond, 2},
		{"dead quick", 5 * time.Second, 2},
		{"unknown", 0, 1},
		{"dead", 5 * time.Second, 1},
	} {
		t.Run(row.hosts, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rig := testrig.New(t)
				a := startOn(t.Context(), t, rig, Config{
					Name: "a", Bind: netip.MustParseAddrPort("127.0.0.1:4803"), PeerHosts: []string{"127.0.0.2"},
				})
				firstMembers(t, a)
				began := time.Now()
				b := startOn(t.Context(), t, rig, Config{
					Name: "b", Bind: netip.MustParseAddrPort("127.0.0.2:4803"), PeerHosts: strings.Fields(row.hosts),
				}, useSlowDNS(t))
				if time.Since(began) != row.wait {
					t.Errorf("Start took %v, want %v", time.Since(began), row.wait)
				}
				first := firstMembers(t, b)
				if len(first) != row.members {
					t.Errorf("the first view has %v, want %d members", first, row.members)
				}
			})
		})
	}
}

// firstMembers joins a group with a new client, and returns the members of its first view.
func firstMembers(t *testing.T, d *Daemon) []string {
	t.Helper()
	c, err := d.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Abort)
	err = c.Join(t.Context(), "g")
	if err != nil {
		t.Fatal(err)
	}
	ev, err := c.Next(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return ev.(*client.View).Members
}

func TestCancelDuringLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(testrig.New(t).Context(t.Context(), useSlowDNS(t)))
		time.AfterFunc(time.Second, cancel)
		began := time.Now()
		_, err := Start(ctx, Config{Name: "a", Bind: netip.MustParseAddrPort("127.0.0.1:0"), PeerHosts: []string{"dead"}})
		if !errors.Is(err, context.Canceled) || errors.Is(err, ErrConfig) || time.Since(began) != time.Second {
			t.Errorf("Start returned %v after %v", err, time.Since(began))
		}
	})
}
