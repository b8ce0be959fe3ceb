// SPDX-License-Identifier: Apache-2.0

package jointest

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/admin/api"
	"evensong/internal/proto/admit"
	"evensong/internal/proto/advice"
	"evensong/internal/proto/node"
	"evensong/internal/proto/replica"
	"evensong/internal/testing/scenario"
	"evensong/internal/testing/testlong"
)

// story runs a test with one site.
func story(t *testing.T, transport int, test func(x *site)) {
	scenario.Run(t, scenario.Config{Seed: 1, Delay: time.Millisecond}, func(s *scenario.Scenario) {
		test(newSite(s, "x", "x", transport))
	})
}

// foundAtFirst lets the first member bootstrap without peers, and two others join at its name.
func (x *site) foundAtFirst() (a, b, c *pod) {
	x.env = map[string]string{"JOIN": "true"}
	a = x.grow(1)[0]
	a.must(a.bootstrap(false))
	a.claim()
	x.env["JOIN"] = "kv-0.x"
	for _, p := range x.grow(2) {
		p.vote()
	}
	return a, x.pods[1], x.pods[2]
}

// stays demands that a condition holds for some time.
func (x *site) stays(rule, what string, d time.Duration, holds func() bool) {
	x.Require(!x.Within(d, func() bool { return !holds() }), rule, "it is not true that %s", what)
}

// JOIN-10: the members find each other by their names.
func TestQuorumMeetsWithoutItsJoinAddress(t *testing.T) {
	story(t, tunnel, func(x *site) {
		a, b, c := x.foundAtFirst()
		a.stop()
		b.move()
		c.move()
		b.start()
		c.start("JOIN=true")
		x.await("MEET", meetTime, b, c)
		status, err := b.daemon.Control().Status(context.Background())
		b.must(err)
		isNamed := func(v api.DataVoter) bool { return v.Address == v.Name+".x:4803" }
		x.Require(isNamed(status.Data.Voters[0]) && isNamed(status.Data.Voters[2]), "BOOK", "%+v", status.Data.Voters)
	})
}

// JOIN-9: a newcomer learns the name of a voter that it has never met.
func TestBookHasAbsentVoters(t *testing.T) {
	story(t, udp, func(x *site) {
		a, b, c := x.foundAtFirst()
		c.move()
		d := x.grow(1)[0]
		x.await("MEET", meetTime, d)
		a.stop()
		b.stop()
		c.start("JOIN=true")
		x.Require(x.Within(meetTime, func() bool { return d.members() == 2 }), "BOOK", "the newcomer has not found %v", c)
	})
}

// JOIN-8: the first member loses its volume, and bootstraps again. An empty pod has joined it meanwhile.
func TestBootstrapOutlastsTheSearch(t *testing.T) {
	story(t, udp, func(x *site) {
		a, _, _ := x.foundAtFirst()
		a.stop()
		a.host, a.dir = x.newHost(), x.T.TempDir()
		a.start("JOIN=true")
		x.env["JOIN"] = a.host.Name
		x.grow(1)
		time.AfterFunc(node.SearchTime-2*time.Second, a.publish)
		err := a.bootstrap(true)
		x.Require(errors.Is(err, replica.ErrExists), "SECOND", "the bootstrap returns %v", err)
		x.await("MEET", meetTime, x.pods...)
		x.Require(a.claim() == "x", "SECOND", "the data is new")
	})
}

// No member has a host name. A voter has said goodbye, and returns to its address without its volume and without peers.
func TestBootstrapAtRememberedAddress(t *testing.T) {
	story(t, udp, func(x *site) {
		x.env = map[string]string{"JOIN": "true", "ADVERTISE": ""}
		a := x.grow(1)[0]
		a.must(a.bootstrap(false))
		x.env["JOIN"] = a.host.Name
		for _, p := range x.grow(2) {
			p.vote()
		}
		b := x.pods[1]
		b.daemon.Leave()
		<-b.daemon.Done()
		b.dir = x.T.TempDir()
		b.start("JOIN=true")
		err := b.bootstrap(true)
		x.Require(errors.Is(err, replica.ErrExists), "SECOND", "the bootstrap returns %v", err)
		x.await("MEET", meetTime, x.pods...)
	})
}

// JOIN-12: DNS has the addresses of proxies, so each member finds its own among its peers.
func TestFirstVotersBehindProxies(t *testing.T) {
	story(t, tcp, func(x *site) {
		x.public = map[netip.Addr]netip.Addr{}
		for i := range byte(3) {
			x.public[netip.AddrFrom4([4]byte{10, 8, 0, 1 + i})] = netip.AddrFrom4([4]byte{10, 7, 0, 1 + i})
		}
		x.found(3)
		members, err := x.pods[0].daemon.Control().Members(context.Background())
		x.pods[0].must(err)
		x.Require(members.Members[1].Address == "kv-1.x:4803", "TOLD", "%+v", members)
	})
}

// A second member with the name of a voter is told so, and so is a member whose host name has a typing error.
func TestMistakesAreNamed(t *testing.T) {
	story(t, tcp, func(x *site) {
		x.Rig.Net.Delay = 20 * time.Millisecond // so that the first claim ends before the first stream begins
		_, b, c := x.foundAtFirst()
		twin := &pod{site: x, name: b.name, dir: x.T.TempDir(), host: x.newHost()}
		twin.start("ADVERTISE=twin.x")
		x.Await("TOLD", "the second member knows", func() bool { return strings.Contains(twin.why(), "has the name") })
		x.Require(b.commits(), "EXCLUDE", "%s", b.why())
		twin.stop()
		c.stop()
		c.start("ADVERTISE=kv-2.typo")
		x.Await("TOLD", "the status has the typing error", func() bool {
			status, err := c.daemon.Control().Status(context.Background())
			return err == nil && strings.Contains(fmt.Sprint(status.DataFindings(advice.Operator)), "kv-2.typo")
		})
	})
}

// JOIN-5: the member that answers has another host name.
func TestJoinAtNameOfTheDialer(t *testing.T) {
	story(t, tunnel, func(x *site) {
		x.foundAtFirst()
		x.env["JOIN"] = service
		x.await("EMPTY", 2*meetTime, x.grow(1)...)
	})
}

// An operator copies a volume, gives the copy another host name, and recovers it. Stale DNS leads the originals there.
func TestRecoveredCopyStaysApart(t *testing.T) {
	testlong.Test(t, "a long simulation")
	story(t, udp, func(x *site) {
		_, b, c := x.foundAtFirst()
		c.stop()
		c.host = x.newHost()
		c.start("JOIN=true", "ADVERTISE=kv-2.staging")
		c.must(c.call(func(ctx context.Context) error {
			return c.daemon.Control().AwaitRecovery(ctx, advice.Operator, api.Recovery{From: c.name})
		}))
		c.publish()
		x.stays("COPY", "the copy is apart", meetTime, func() bool { return b.members() == 2 && b.commits() })
	})
}

// JOIN-1, JOIN-2: a member with other data is reported, and gets no Join. It has no host name, so it would admit one.
func TestOtherDataIsLeftAlone(t *testing.T) {
	story(t, udp, func(x *site) {
		a, b, c := x.foundAtFirst()
		a.stop()
		a.host, a.dir = x.newHost(), x.T.TempDir()
		a.start("JOIN=true", "ADVERTISE=")
		a.must(a.bootstrap(false))
		a.publish()
		x.stays("MERGE", "the quorum commits alone", meetTime, func() bool { return b.commits() && c.members() == 2 })
		var rows int
		a.ask(func(m *node.Machine) { rows = len(m.Order().Membership().Table().Order) })
		x.Require(rows == 1, "MERGE", "%v has got a Join", a)
		var strangers []admit.Stranger
		b.host.Ask(func(m *node.Machine, now time.Duration) { strangers = m.Status(now).Strangers })
		x.Require(slices.Equal(strangers, []admit.Stranger{{Name: a.name, Addr: a.host.Addr}}), "TOLD", "%v", strangers)
	})
}

// JOIN-11: a copy with another host name does not seek the originals. It does when it gets its own name back.
func TestSettingsOnlySuspend(t *testing.T) {
	story(t, udp, func(x *site) {
		a, b, c := x.foundAtFirst()
		a.stop()
		b.move()
		c.stop()
		b.start("JOIN=true", "ADVERTISE=kv-1.copy")
		c.start("JOIN=true", "ADVERTISE=kv-2.copy")
		x.stays("COPY", "the copies are alone", meetTime, func() bool { return b.members() < 2 })
		b.move()
		c.move()
		b.start()
		c.start()
		x.await("MEET", meetTime, b, c)
	})
}

// JOIN-6: the balancer also has empty members, which prove nothing.
func TestJoinThroughBalancer(t *testing.T) {
	testlong.Test(t, "a long simulation")
	story(t, tcp, func(x *site) {
		x.env["JOIN"] = balancer
		x.grow(3)
		x.stays("FIRST", "a balancer begins no data", 2*node.SearchTime, func() bool { return x.pods[0].family() == 0 })
		for _, p := range x.pods {
			p.stop()
		}
		x.env = map[string]string{"JOIN": "true"}
		x.pods[0].start()
		x.pods[0].must(x.pods[0].bootstrap(false))
		x.env["JOIN"] = balancer
		x.hide("kv-0")
		x.pods[1].start()
		x.pods[2].start()
		time.Sleep(meetTime)
		x.hide()
		x.await("EMPTY", 10*time.Second, x.pods...)
	})
}

// JOIN-4: a new installation gets two addresses of another one, whose DNS is stale. Its members are each other's peers.
func TestEmptyMembersIgnoreNeighbor(t *testing.T) {
	story(t, udp, func(y *site) {
		y.found(3)
		x := newSite(y.Scenario, "new", "new", udp)
		for i, p := range x.grow(3) {
			p.stop()
			if i > 0 {
				y.pods[i].stop()
				p.host = y.pods[i].host
				p.publish()
			}
		}
		x.pods[1].start()
		x.pods[2].start()
		x.stays("EMPTY", "the installations are apart", meetTime, func() bool {
			return x.pods[1].members() < 3 && x.pods[1].family() == 0
		})
	})
}

// JOIN-7: a later member, which may have the data, is in DNS and does not answer.
func TestFirstVotersWaitForEachAddress(t *testing.T) {
	story(t, udp, func(x *site) {
		x.grow(4)[3].stop()
		a := x.pods[0]
		x.stays("FIRST", "no data begins", 2*node.SearchTime, func() bool { return a.family() == 0 })
		x.Require(strings.Contains(a.why(), x.pods[3].host.Name), "TOLD", "%s", a.why())
		x.pods[3].start()
		x.stays("FIRST", "the search time passes", node.SearchTime, func() bool { return a.family() == 0 })
		x.await("FIRST", meetTime, x.pods...)
	})
}

// JOIN-3: only one voter stores the first bootstrap, and only the other two store the second.
func TestInterruptedBootstraps(t *testing.T) {
	testlong.Test(t, "a long simulation")
	story(t, udp, func(x *site) {
		x.grow(3)
		var first uint64
		for _, losers := range [][]*pod{x.pods[:2], x.pods[2:]} {
			for _, p := range losers {
				p.host.Locked(func() { p.host.SlowDisk = 300 * time.Millisecond })
			}
			x.Await("FIRST", "a bootstrap begins", func() bool { return x.pods[0].family() > first })
			first = x.pods[0].family()
			time.Sleep(50 * time.Millisecond)
			for _, p := range losers {
				p.host.CutPower()
				p.host.Locked(func() { p.host.SlowDisk = 0 })
			}
			for _, p := range losers {
				p.start()
			}
		}
		x.Require(x.pods[2].family() != 0 && x.pods[2].family() != first, "TEST", "the story has not left two families")
		x.await("FIRST", meetTime, x.pods...)
	})
}
