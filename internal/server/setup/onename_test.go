// SPDX-License-Identifier: Apache-2.0

package setup

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/server/config"
	"evensong/internal/server/transport"
	"evensong/internal/testing/testtext"
)

// site runs daemons in virtual time, on a network in memory, with a resolver of their own.
type site struct {
	t       *testing.T
	network transport.Mem
	dns     table
	log     testtext.Buffer // of all daemons
}

func newSite(t *testing.T) *site { return &site{t: t, dns: table{hosts: map[string]string{}}} }

// start starts a daemon at an address, with a configuration that read returns.
func (s *site) start(name, addr string, read func() config.Config) *Daemon {
	s.t.Helper()
	c, at := read(), netip.MustParseAddrPort(addr+":4803")
	cfg, build, err := Assemble(&c, c.Index(config.ShortName(name)), slog.New(slog.NewTextHandler(&s.log, nil)))
	if err != nil {
		s.t.Fatal(err)
	}
	if cfg.Conn, err = s.network.Open(at); err != nil {
		s.t.Fatal(err)
	}
	cfg.Listen, cfg.UnixUsual, cfg.Peers.Resolver = nil, nil, &s.dns
	cfg.Reread = func(context.Context) (config.Config, error) { return read(), nil }
	cfg.Peers.Here = func() ([]netip.Addr, error) { return []netip.Addr{at.Addr()}, nil }
	d, err := Start(cfg, build)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { d.Close() })
	return d
}

// pod starts a daemon without a file.
func (s *site) pod(name, addr, peers, voters string) *Daemon {
	s.t.Helper()
	env := map[string]string{"EVENSONG_NAME": name, "EVENSONG_PEER": peers, "EVENSONG_DATA_VOTERS": voters}
	return s.start(name, addr, func() config.Config { return peersFrom(s.t, &s.dns, env) })
}

// sees compares the members, the missing daemons and the measured paths of a daemon with want.
func (s *site) sees(d *Daemon, want string) {
	s.t.Helper()
	st, err := d.control.Status(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	paths, err := d.MeasurePaths(s.t.Context(), nil)
	if err != nil {
		s.t.Fatal(err)
	}
	list := func(ms []api.Member) (out []string) {
		for _, m := range ms {
			out = append(out, strings.Join(append([]string{m.Name + "@" + m.Address}, m.Differs...), " "))
		}
		return out
	}
	var measured []string
	for _, p := range paths {
		measured = append(measured, fmt.Sprint(p.To, "=", p.Answered > 0))
	}
	slices.Sort(measured)
	got := strings.ReplaceAll(fmt.Sprint(list(st.Members), list(st.Missing), measured), ":4803", "")
	if got != want {
		s.t.Errorf("%s sees\n%s, want\n%s", st.Name, got, want)
	}
}

// Daemons behind one host name show and test each other. A voter that is not connected is missing.
func TestClusterBehindOneName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.dns.set("all", "10.0.0.1 10.0.0.2 10.0.0.3 10.0.0.9") // the last one is out of date
		a, _, c := s.pod("a", "10.0.0.1", "all", "a,b,c"), s.pod("b", "10.0.0.2", "all", "a,b,c"), s.pod("c", "10.0.0.3", "all", "a,b,c")
		time.Sleep(time.Minute)
		s.sees(a, "[a@10.0.0.1 b@10.0.0.2 c@10.0.0.3] [] [b=true c=true]")
		s.dns.set("all", "10.0.0.1 10.0.0.2 10.0.0.3")
		c.Close()
		time.Sleep(findAlone + time.Second)
		s.sees(a, "[a@10.0.0.1 b@10.0.0.2] [c@] [10.0.0.3=false b=true]")
		s.pod("c", "10.0.0.4", "all", "a,b,c") // the name does not have this address yet
		time.Sleep(time.Second)
		s.sees(a, "[a@10.0.0.1 b@10.0.0.2 c@10.0.0.4] [] [b=true c=true]")
	})
}

// Two pairs have got different answers from the resolver. They lack voters, so they soon ask again.
func TestPairsFindEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.dns.set("left", "10.0.0.1 10.0.0.2")
		s.dns.set("right", "10.0.0.3 10.0.0.4")
		var last *Daemon
		for i, name := range []string{"a", "b", "c", "d"} {
			last = s.pod(name, fmt.Sprint("10.0.0.", i+1), []string{"left", "right"}[i/2], "a,b,c")
		}
		time.Sleep(5 * time.Second)
		s.dns.set("left", "10.0.0.1 10.0.0.2 10.0.0.3 10.0.0.4")
		time.Sleep(findAlone + time.Second)
		s.sees(last, "[a@10.0.0.1 b@10.0.0.2 c@10.0.0.3 d@10.0.0.4] [] [a=true b=true c=true]")
	})
}

// The host name of a daemon gets a new address. The others show that address, and no difference of the files.
func TestHostNameGetsNewAddress(t *testing.T) {
	for _, kind := range []string{"file", "peers"} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSite(t)
				start := func(name, addr string) *Daemon {
					if kind == "peers" {
						return s.pod(name, addr, "a=a.example,b=b.example", "")
					}
					return s.start(name, addr, func() config.Config {
						return s.dns.resolve(t, "Spread_Segment unicast { a = a.example\n b = b.example }")
					})
				}
				s.dns.set("a.example", "10.0.0.1")
				s.dns.set("b.example", "10.0.0.2")
				a, b := start("a", "10.0.0.1"), start("b", "10.0.0.2")
				time.Sleep(time.Minute)
				b.Close()
				s.dns.set("b.example", "10.0.0.3")
				b = start("b", "10.0.0.3")
				time.Sleep(time.Second)
				s.sees(a, "[a@10.0.0.1 b@10.0.0.3] [] [b=true]")
				s.sees(b, "[a@10.0.0.1 b@10.0.0.3] [] [a=true]")

				// The daemon stops, and the name gets a third address. The other one searches there.
				b.Close()
				s.dns.set("b.example", "10.0.0.4")
				time.Sleep(2 * findAlone)
				s.sees(a, "[a@10.0.0.1] [b@10.0.0.4] [b=false]")
				if log := s.log.String(); strings.Contains(log, "differ") {
					t.Errorf("a false warning in\n%s", log)
				}
			})
		})
	}
}

// Daemons learn long names from each other. Their logs show these names, and operators can use them.
func TestLongNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const first, second = "production-evensong-0", "production-evensong-1"
		s := newSite(t)
		s.dns.set("all", "10.0.0.1 10.0.0.2")
		a, b := s.pod(first, "10.0.0.1", "all", first), s.pod(second, "10.0.0.2", "all", first)
		time.Sleep(time.Minute)
		m, err := a.control.Members(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, x := range m.Members {
			if x.LongName == "" || x.Name != config.ShortName(x.LongName) {
				t.Errorf("member %+v", x)
			}
		}
		for _, change := range []api.VoterChange{{Add: second}, {Remove: second}} {
			if _, err := a.control.ChangeVoters(t.Context(), change); err != nil {
				t.Errorf("%+v: %v", change, err)
			}
		}
		before := len(s.log.String())
		b.Close()
		time.Sleep(time.Minute)
		if log := s.log.String()[before:]; strings.Contains(log, "~") || !strings.Contains(log, second) {
			t.Errorf("want only long names in\n%s", log)
		}
	})
}

// Without voters, the status and a change of the voters name the setting.
func TestNoVoters(t *testing.T) {
	for _, peers := range []string{"all", "a=10.0.0.1,b=10.0.0.2"} {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t)
			s.dns.set("all", "10.0.0.1 10.0.0.2")
			c := s.pod("a", "10.0.0.1", peers, "").control
			s.pod("b", "10.0.0.2", peers, "")
			time.Sleep(time.Minute)
			if st, err := c.Status(t.Context()); err != nil || !strings.Contains(st.Data.Reason, "--data-voters") {
				t.Errorf("peers %s: status %q, %v", peers, st.Data.Reason, err)
			}
			_, added := c.ChangeVoters(t.Context(), api.VoterChange{Add: "b"})
			_, removed := c.ChangeVoters(t.Context(), api.VoterChange{Remove: "b"})
			for _, err := range []error{added, removed} {
				if !strings.Contains(fmt.Sprint(err), "--data-voters") {
					t.Errorf("peers %s: %v", peers, err)
				}
			}
		})
	}
}
