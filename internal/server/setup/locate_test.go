// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/server/config"
)

// eachForm returns the cluster a, b, c with the hosts of the same names, as daemon a has it before any look-up.
func eachForm(t *testing.T) map[string]config.Config {
	hostName := func() (string, error) { return "a", nil }
	check := func(c config.Config, err error) config.Config {
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	only := func(key, value string) func(string) (string, bool) {
		return func(k string) (string, bool) { return value, k == key }
	}
	file := check(config.Parse("file", []byte("Spread_Segment unicast {\n a\n b\n c\n}")))
	var base config.Config
	for _, name := range []string{"a", "b", "c"} {
		base.Daemons = append(base.Daemons, config.Daemon{Host: name, Addr: netip.AddrPortFrom(netip.Addr{}, 4803)})
	}
	return map[string]config.Config{
		"file":   check(config.Assemble(&file, nil, only("EVENSONG_NAME", "a"), hostName)),
		"flags":  check(config.Assemble(nil, nil, only("EVENSONG_PEER", "a=a,b=b,c=c"), hostName)),
		"Config": check(config.Embed(base, nil, hostName)),
	}
}

// No answer of the resolver prevents a start, or makes the daemon give up a peer.
func TestAnswersInAllForms(t *testing.T) {
	const four, six = "10.0.0.1 fe80::1", "fd00::1 169.254.0.1"
	for _, r := range []struct {
		what, here string
		first      [3]string // the answers for a, b and c at the start
		then       [3]string
		peers      string
		warning    string
	}{
		{what: "a peer at this daemon's address", here: four, first: [3]string{"10.0.0.1", "10.0.0.2", "10.0.0.1"}},
		{what: "two peers at one address", here: four, first: [3]string{"10.0.0.1", "10.0.0.2", "10.0.0.2"}},
		{what: "Debian's own name", here: four, first: [3]string{"127.0.1.1", "10.0.0.2", "10.0.0.3"}},
		{what: "a peer at loopback", here: four, first: [3]string{"10.0.0.1", "127.0.0.1", "10.0.0.3"}},
		{what: "no answers", here: four},
		{what: "both versions", here: four + " " + six,
			then:  [3]string{"fd00::1 10.0.0.1", "fd00::2 10.0.0.2", "fd00::3"},
			peers: "[10.0.0.2:4803 [fd00::3]:4803]"},
		{what: "only IPv6", here: six, then: [3]string{"fd00::1", "fd00::2", "10.0.0.3 fd00::3"},
			peers: "[[fd00::2]:4803 [fd00::3]:4803]"},
		{what: "a version that the machine lacks", here: four, first: [3]string{"10.0.0.1", "10.0.0.2", "fd00::3"},
			then: [3]string{"10.0.0.1", "10.0.0.2", "fd00::3"}, peers: "[10.0.0.2:4803 [fd00::3]:4803]",
			warning: "the peer has the IPv6 address fd00::3, but this machine has no IPv6 address"},
	} {
		if r.peers == "" {
			r.then = [3]string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}
			r.peers = "[10.0.0.2:4803 10.0.0.3:4803]"
		}
		answers := func(list [3]string) map[string]string {
			return map[string]string{"a": list[0], "b": list[1], "c": list[2]}
		}
		for form, c := range eachForm(t) {
			var log bytes.Buffer
			logger := slog.New(slog.NewTextHandler(&log, nil))
			dns := &table{hosts: answers(r.first)}
			c, self, err := locate(t.Context(), c, logger, dns, nil)
			if err != nil {
				t.Fatalf("%s, %s: %v", r.what, form, err)
			}
			h, _, err := Assemble(&c, self.Index, nil)
			if err != nil {
				t.Fatalf("%s, %s: %v", r.what, form, err)
			}
			dns.hosts = answers(r.then)
			h.Peers.Resolver = dns
			h.Peers.Here = func() ([]netip.Addr, error) { return addrsOf(r.here), nil }
			f := newFinder(&h.Peers, h.Transport.Addrs(), logger)
			f.find(t.Context(), time.Now())
			if got := fmt.Sprint(f.peers()); got != r.peers || !strings.Contains(log.String(), r.warning) {
				t.Errorf("%s, %s: peers %s, want %s\n%s", r.what, form, got, r.peers, &log)
			}
		}
	}
}

// A daemon that needs DNS to find itself in the file waits for an answer that leaves no doubt.
func TestLocateWaitsForDNS(t *testing.T) {
	for _, first := range []map[string]string{
		{},
		{"a": "10.0.0.1", "b": "10.0.0.9", "inner": "10.1.0.2"},
		{"a": "10.0.0.2", "b": "10.0.0.2", "inner": "10.1.0.2"},
		{"a": "10.0.0.1", "b": "10.0.0.2"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := *parse(t, "Spread_Segment unicast {\n a\n b { D 0.0.0.0 C inner }\n}")
			dns := &table{hosts: first}
			time.AfterFunc(time.Minute, func() {
				dns.set("a", "10.0.0.1")
				dns.set("b", "10.0.0.2")
				dns.set("inner", "10.1.0.2")
			})
			here := func() (config.Host, error) { return config.Host{Name: "x", Addrs: addrsOf("10.0.0.2")}, nil }
			var log bytes.Buffer
			_, self, err := locate(t.Context(), c, slog.New(slog.NewTextHandler(&log, nil)), dns, here)
			if err != nil || self.Index != 1 || strings.Count(log.String(), "level=WARN") != 1 {
				t.Errorf("%v: daemon %d, %v\n%s", first, self.Index, err, &log)
			}
		})
	}
}

// An operator who binds one IP version learns of the peers with the other.
func TestUnusablePeersCauseWarnings(t *testing.T) {
	var log bytes.Buffer
	f := newFinder(&Peers{
		Fixed: []netip.AddrPort{netip.MustParseAddrPort("[fd00::2]:1"), netip.MustParseAddrPort("10.0.0.4:1")},
		Names: []PeerName{{Host: "c", Port: 1}}, Resolver: &table{hosts: map[string]string{"c": "fd00::3"}},
		Here: func() ([]netip.Addr, error) { return addrsOf("10.0.0.1 fd00::1"), nil },
	}, []netip.AddrPort{netip.MustParseAddrPort("0.0.0.0:1")}, slog.New(slog.NewTextHandler(&log, nil)))
	f.checkFixed()
	for range 3 {
		f.find(t.Context(), time.Now())
	}
	if strings.Count(log.String(), "but this daemon is bound to 0.0.0.0") != 2 {
		t.Errorf("the log has:\n%s", &log)
	}
}

// The default serves both IP versions, and --bind takes it as "config show" prints it.
func TestDefaultBind(t *testing.T) {
	const both = "0.0.0.0:4803 [::]:4803"
	for bind, want := range map[string]string{"": both, both: both, "0.0.0.0": "0.0.0.0:4803"} {
		variables := map[string]string{"EVENSONG_NAME": "a", "EVENSONG_PEER": "b", "EVENSONG_BIND": bind}
		c := peersFrom(t, &table{}, variables)
		h, _, err := Assemble(&c, 0, nil)
		shown, _ := InForce(&c, 0)
		if got := spaced(h.Transport.Addrs()); err != nil || got != want || shown["bind"] != want {
			t.Errorf("%q: bound to %s, shown as %s, %v", bind, got, shown["bind"], err)
		}
	}
}
