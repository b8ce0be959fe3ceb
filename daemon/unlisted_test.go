// SPDX-License-Identifier: Apache-2.0

package daemon

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"evensong/client"
	"evensong/internal/server/host"
	"evensong/internal/server/setup"
	"evensong/internal/testing/testwait"
)

// remoteAddr returns the address of a member with a name of one letter, beyond loopback.
func remoteAddr(name string) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, name[0]}), DefaultPort)
}

// remote returns the settings of a member at remoteAddr, with a peer for each letter.
func remote(name, peers string) func(*Config) {
	return func(cfg *Config) {
		cfg.Bind, cfg.Peers = remoteAddr(name), nil
		for peer := range strings.SplitSeq(peers, "") {
			cfg.Peers = append(cfg.Peers, remoteAddr(peer))
		}
	}
}

func awaitProblem(t *testing.T, d *Daemon, parts ...string) {
	t.Helper()
	testwait.Until(t, func() bool {
		problems := strings.Join(must(d.Status(t.Context())).Problems, "\n")
		return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(problems, part) })
	}, d.Name(), " reports ", parts)
}

// A cluster grows from one member, whose settings name the second one only for a while.
func TestUnlistedMemberGetsNothing(t *testing.T) {
	captureLog(t)
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "")
		a := s.startWith("a", "a", remote("a", ""))
		s.add("a", 1, 1)
		b := s.startWith("b", "ab", remote("b", "a"))
		awaitProblem(t, a, "no member lists: b at 192.0.2.98:4803", "Config.ClusterKey", "Config.PeerHosts")
		awaitProblem(t, b, "not listed at a", "Config.ClusterKey", "Config.PeerHosts")
		time.Sleep(time.Second) // the reason follows the problems within a moment
		if status := must(b.Status(t.Context())); status.Bytes > 0 || !strings.Contains(status.Reason, "not listed at a") {
			t.Errorf("LISTED: the refused member has %+v", status)
		}
		wantNoMessage(t, a, b)

		a = s.startWith("a", "a", remote("a", "b"))
		s.add("b", 1, 2)
		s.check(a.AddVoter(testwait.Context(t), "b"))
		s.stop("a", "b")
		s.startWith("a", "a", remote("a", ""))
		s.startWith("b", "ab", remote("b", "a"))
		s.add("b", 1, 3)
	})
}

// wantNoMessage checks that a message of one daemon's client does not reach the same group at another daemon.
func wantNoMessage(t *testing.T, from, to *Daemon) {
	t.Helper()
	sender, receiver := must(from.Dial(t.Context())), must(to.Dial(t.Context(), client.WithMembership(false)))
	defer sender.Close()
	defer receiver.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err := receiver.Join(ctx, "room")
	time.Sleep(10 * time.Second)
	err = errors.Join(err, sender.Multicast(ctx, client.Agreed, 0, []byte("secret"), "room"))
	if event, _ := receiver.Next(ctx); event != nil || err != nil {
		t.Errorf("LISTED: %s receives %v; error: %v", to.Name(), event, err)
	}
}

// The address of a daemon on streams is the one that it announces, and not that of its connection.
func TestOnlyListedMembersJoinOnStreams(t *testing.T) {
	captureLog(t)
	var routes sync.Map
	start := func(name, peers, addresses string) *Daemon {
		l := must(net.Listen("tcp", loopback.String()))
		for address := range strings.SplitSeq(addresses, "") {
			routes.Store(remoteAddr(address).String(), l.Addr().String())
		}
		var cfg Config
		remote(name, peers)(&cfg)
		cfg = Config{Name: name, Peers: cfg.Peers, Streams: tunnel(l, net.TCPAddrFromAddrPort(cfg.Bind), &routes)}
		return startWithDefaultTimers(t.Context(), t, cfg)
	}
	start("b", "a", "bp") // a knows it by the address of its proxy, and reaches it at the first try
	a := start("a", "pq", "a")
	x := start("x", "a", "x")
	waitMembers(t, a, "a", "b")
	start("c", "a", "cq") // the first dials of this proxy have failed
	waitMembers(t, a, "a", "b", "c")
	awaitProblem(t, a, "no member lists: x at")
	awaitProblem(t, x, "not listed at a")
	waitMembers(t, x, "x")
	testwait.Until(t, func() bool {
		return strings.Contains(must(x.Status(t.Context())).Reason, "not listed at a")
	}, "the data of x, which has no voters, names the refusal")
}

func TestWhoJoinsAndWhereTheMemberBinds(t *testing.T) {
	captureLog(t)
	grown := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		s := newService(t, "")
		s.dir = grown
		s.start("a", "ab")
		s.start("b", "ab")
		s.add("a", 1, 1)
		s.check(s.members["a"].AddVoter(testwait.Context(t), "b"))
		s.start("c", "c")
		s.add("c", 1, 1)
		s.stop("a", "b", "c")
	})
	const local, all = "127.0.0.1:4803", "0.0.0.0:4803"
	secure, voters := peerTLS(t), []string{"a"}
	for name, row := range map[string]struct {
		cfg        Config
		bind       string
		listedOnly bool
	}{
		"the zero value":      {Config{}, local, true},
		"one voter":           {Config{Name: "c", Voters: []string{"c"}, StateDir: grown + "/c"}, local, true},
		"Join":                {Config{Join: true}, local, true},
		"Bind":                {Config{Bind: netip.MustParseAddrPort(all)}, all, true},
		"a peer":              {Config{PeerHosts: []string{"192.0.2.1"}}, all, true},
		"two voters":          {Config{Name: "a", Voters: []string{"a", "b"}}, all, true},
		"a voter of the data": {Config{Name: "a", Voters: voters, StateDir: grown + "/a"}, all, true},
		"a key":               {Config{ClusterKey: streamKey}, all, false},
		"mutual TLS":          {Config{Transport: "tcp", PeerTLS: secure}, all, false},
		"UDP beside TLS":      {Config{Transport: "both", PeerTLS: secure}, local, true},
	} {
		c := must(row.cfg.resolved())
		var log strings.Builder
		h, _, err := setup.Assemble(c, 0, slog.New(slog.NewTextHandler(&log, nil)))
		if strings.Contains(log.String(), "list their addresses in Config.PeerHosts") != (row.bind == local) {
			t.Errorf("%s: the log is %q", name, log.String())
		}
		listedOnly := must(setup.NodeConfig(c, 0, host.Boot{})).ListedOnly
		if err != nil || h.Transport.Bind.String() != row.bind || listedOnly != row.listedOnly {
			t.Errorf("LISTED: %s: binds %v, admits only listed daemons: %v; error: %v", name, h.Transport.Bind, listedOnly, err)
		}
	}
}
