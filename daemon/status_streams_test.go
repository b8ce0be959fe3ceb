// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"crypto/tls"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"evensong/internal/testing/testcert"
	"evensong/internal/testing/testport"
	"evensong/internal/testing/testwait"
)

// Status lists the streams that stay down without an operator, but not the stream to a stopped member.
func TestProblemsOfStreams(t *testing.T) {
	start := func(name, transport string, hasTLS bool, peers ...netip.AddrPort) (*Daemon, netip.AddrPort) {
		at := testport.Addr(t)
		cfg := Config{
			Name: name, Cluster: t.Name(), Bind: at, Listen: []netip.AddrPort{at}, Peers: peers, Transport: transport,
			Voters: []string{name}, Logger: slog.New(slog.DiscardHandler),
		}
		if hasTLS {
			ca := testcert.New(t)
			cfg.PeerTLS = &tls.Config{
				Certificates: []tls.Certificate{ca.Sign(nil).TLS}, RootCAs: ca.Pool, ServerName: "localhost",
			}
		}
		return startOnSockets(t.Context(), t, cfg), at
	}
	_, foreign := start("foreign", "tcp", true)
	_, plain := start("plain", "tcp", false)
	_, udp := start("udp", "udp", false)
	stopped := testport.Addr(t)
	d, _ := start("a", "tcp", true, stopped, foreign, plain, udp)
	var problems []string
	lists := func(at netip.AddrPort, advice string) bool {
		return slices.ContainsFunc(problems, func(p string) bool {
			return strings.HasPrefix(p, "cannot connect to "+at.String()) && strings.Contains(p, advice)
		})
	}
	testwait.Until(t, func() bool {
		s, err := d.Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		problems = s.Problems
		return lists(foreign, "RootCAs") && lists(plain, "set PeerTLS") && lists(udp, "same Transport")
	}, func() string { return strings.Join(problems, "\n") })
	if lists(stopped, "") {
		t.Errorf("a stopped member is a problem of its stream: %q", problems)
	}
}
