// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/session"
	"evensong/internal/proto/update"
	"evensong/internal/sim/virtual"
)

const distrustText = "without access rules, replicated data is only for"

var otherHost = netip.MustParseAddr("192.0.2.9")

// askAs returns the answer to a request of an open session of the Spread protocol at the daemon a.
func (c *cluster) askAs(k *testConn, request string) string {
	c.t.Helper()
	k.got = nil
	c.askPlain(k, c.nodes[0].m.conns[k.id].session.Info().Private, request)
	c.Pass(50 * time.Millisecond)
	answers := c.answers(k, "#!data#a")
	if len(answers) != 1 {
		c.t.Fatalf("%s has the answers %q", request, answers)
	}
	return answers[0]
}

// wantTrust checks whether an open session at the daemon a gets the space main.
func (c *cluster) wantTrust(what string, k *testConn, want bool) {
	c.t.Helper()
	answer := c.askAs(k, `{"do":"get","map":"m","key":"k","stale":true}`)
	if strings.Contains(answer, `"refused"`) == want {
		c.t.Errorf("TRUST: %s: want %t, got %s", what, want, answer)
	}
}

// wantHost is wantTrust for a new client without credentials.
func (c *cluster) wantHost(what string, host netip.Addr, want bool) {
	c.t.Helper()
	k := c.dialFrom(0, host)
	c.wantTrust(what, c.greet(k, fmt.Sprint("u", k.id), false), want)
	c.hangUp(k)
}

func (c *cluster) dialDataFrom(host netip.Addr) *nativeConn {
	return c.greetNative(c.dialFrom(0, host), &frame.NativeHello{User: "n", Capabilities: []string{frame.NativeCapData}})
}

// Without rules, a client of another host can use groups, but no request about data in either protocol.
func TestStrangerGetsNoData(t *testing.T) {
	c := dataCluster(t, "a", "b", "c")
	own, plain := c.connect(0, "own", false), c.greet(c.dialFrom(0, otherHost), "plain", false)
	c.askAs(own, `{"do":"put","map":"m","key":"k","value":1}`)
	length := c.nodes[0].m.replica.Len()
	for _, space := range []string{"main", update.StoreSpace} {
		for _, request := range []string{
			`"do":"get","map":"keys","key":"k"`, `"do":"get","map":"keys","key":"k","stale":true`, `"do":"list"`,
			`"do":"export"`, `"do":"put","map":"keys","key":"k","value":1`, `"do":"add","counter":"n"`,
			`"do":"delete","map":"keys","key":"k"`, `"do":"spaces"`,
		} {
			answer := c.askAs(plain, `{"space":"`+space+`",`+request+`}`)
			if !strings.Contains(answer, distrustText) || !strings.Contains(answer, "192.0.2.9 by AccessRules") {
				t.Errorf("TRUST: %s in %s: %s", request, space, answer)
			}
		}
	}
	x := c.dialDataFrom(otherHost)
	c.dataEvents(x)
	c.openKeys(x, 1)
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)))
	c.send(x.testConn, frame.AppendNativeRead(nil, 2))
	c.send(x.testConn, frame.AppendNativeKeep(nil, 3, 1))
	const refused = " -9: " + distrustText
	c.wantEvents(x, "reject 1 OPEN"+refused, "reject 0 UPDATE"+refused, "reject 2 READ"+refused, "reject 3 KEEP"+refused)
	if now := c.nodes[0].m.replica.Len(); now != length {
		t.Errorf("TRUST: the log has grown from %d to %d", length, now)
	}

	c.send(own, frame.AppendJoin(nil, "#own#a", "g"))
	c.send(plain, frame.AppendMulticast(nil, "#plain#a", frame.TypeOf(evs.Agreed), 0, []string{"g"}, []byte("hi")))
	c.Pass(50 * time.Millisecond)
	if got := c.messages(own); len(got) != 1 || string(got[0].Data) != "hi" {
		t.Errorf("the group got %v", got)
	}
}

func TestTrustedClients(t *testing.T) {
	c := usersCluster(t)
	c.changeUsers(enableUsers)
	c.reconfigure(0, func(cfg *Config) { cfg.Hosts = []netip.Addr{netip.MustParseAddr("fe80::7")} })
	for host, want := range map[string]bool{
		"127.9.9.9": true, "::1": true, "10.0.0.1": true, "::ffff:10.0.0.2": true, "fe80::7%eth0": true,
		"10.0.0.3": false, "fe80::8%eth0": false,
	} {
		c.wantHost(host, netip.MustParseAddr(host), want)
	}
	for cert, want := range map[access.CertName]bool{{}: false, {Text: "alice"}: true, {IsBlank: true}: true} {
		k := c.dialFrom(0, otherHost)
		c.nodes[0].m.HandleTLS(k.id, cert)
		c.wantTrust(fmt.Sprint("TLS with ", cert), c.greet(k, fmt.Sprint("u", k.id), false), want)
	}

	c.setPasswords(0, map[string]string{"bob": "secret"})
	c.wantHost("no login", otherHost, false)
	logIn := func(user, password string) *testConn {
		k := c.dialFrom(0, otherHost)
		c.send(k, (&frame.Connect{Version: frame.Ours, User: user}).Append(nil))
		c.wantSession(user, c.sendPassword(k, user, password), "open")
		return k
	}
	c.wantTrust("a login from the file", logIn("bob", "secret"), true)
	guest := logIn("root", "one")
	c.wantTrust("one of etcd's users", guest, false)
	if answer := c.askAs(guest, `{"space":"etcd","do":"put","map":"keys","key":"k","value":1}`); !strings.Contains(answer, `"done"`) {
		t.Errorf("TRUST: etcd's user cannot write its keys: %s", answer)
	}

	c.setAccess(0, nil, session.Null(), session.AuthMethod{Name: frame.AuthIP, Required: true, Unlisted: true})
	c.wantHost("the method IP", otherHost, true)
	c.setAccess(0, &access.Rules{List: []access.Rule{{Allow: true, Points: access.AllPoints}}}, session.Null())
	c.wantHost("a daemon's host under rules", virtual.Address(1).Addr(), false)
}

// The host of a daemon counts from its first membership on, and while its programs fail over.
func TestHostsOfJoinedDaemons(t *testing.T) {
	c := newSite(t, 5)
	host := func(i int) netip.Addr { return virtual.Address(i).Addr() }
	skip := func(d time.Duration) { // shorter than a run of the ring for so long
		for i := range c.nodes[0].m.hosts.members {
			c.nodes[0].m.hosts.members[i].until -= d
		}
	}
	c.startMember(0, "a", "a")
	c.startMember(2, "x", "x", 0)
	c.Pass(3 * time.Second)
	if strangers := c.nodes[0].m.Status(c.Now).Strangers; len(strangers) != 1 {
		t.Fatalf("a has the strangers %v", strangers)
	}
	c.wantHost("a daemon that only sends packets", host(2), false)

	early := c.dialDataFrom(host(1))
	c.dataEvents(early)
	c.openKeys(early, 1)
	c.wantEvents(early, "reject 1 OPEN")
	c.startMember(1, "b", "", 0)
	c.Pass(2 * time.Second)
	if heard := c.dataEvents(early); len(heard) == 0 {
		t.Error("TRUST: the refused client is not told to retry")
	}
	c.openKeys(early, 1)
	c.wantEvents(early, "copy 1")

	c.Hosts[1] = nil
	c.Pass(2 * time.Second)
	c.wantMembers(0, "a")
	c.wantHost("its daemon is down", host(1), true)
	skip(goneHostTime)
	c.wantHost("its program is still connected", host(1), true)

	c.startMember(3, "b", "", 0)
	c.Pass(2 * time.Second)
	if heard := fmt.Sprint(c.dataEvents(early)); !strings.Contains(heard, "reject 1 OPEN -9: "+distrustText) {
		t.Errorf("TRUST: after the daemon has moved, a copy at its old address gets %s", heard)
	}
	c.wantHost("the new address", host(3), true)
	c.Hosts[3] = nil
	c.Pass(2 * time.Second)
	skip(goneHostTime)
	c.wantHost("its daemon has been gone for long", host(3), false)
}

// A voter's host counts by the stored address, until the file drops the daemon.
func TestHostOfAbsentVoter(t *testing.T) {
	c := newSite(t, 2)
	c.startMember(0, "a", "a b")
	c.startMember(1, "b", "a b", 0)
	c.Pass(3 * time.Second)
	c.wantMembers(0, "a b")
	cfg := c.nodes[0].m.cfg
	cfg.Me.Inc += 2
	cfg.KnownVoters = c.nodes[0].m.order.Gate().KnownVoters()
	c.Hosts[1] = nil
	c.boot(0, cfg, c.Rand)
	c.Pass(2 * time.Second)
	c.wantHost("after a restart", virtual.Address(1).Addr(), true)
	c.reconfigure(0, func(cfg *Config) { cfg.Listed = []string{"a"} })
	c.wantHost("after its removal", virtual.Address(1).Addr(), false)
}

// Programs can have a network of their own. They fail over from the address at which their daemon has listened.
func TestHostOfListener(t *testing.T) {
	c := newSite(t, 2)
	c.startMember(0, "a", "a")
	c.startMember(1, "b", "", 0)
	c.Pass(3 * time.Second)
	c.wantMembers(0, "a b")
	announce := func(addrs ...string) {
		c.nodes[1].m.SetListeners(c.Now, addrs, &c.nodes[1].fx)
		c.after(1)
		c.Pass(time.Second)
	}
	first, second := netip.MustParseAddr("10.1.0.2"), netip.MustParseAddr("fd00::2")
	c.wantHost("before the announcement", first, false)
	announce("b.example:4803", "10.1.0.2:4803")
	c.wantHost("a listener", first, true)
	announce("[fd00::2]:4803")
	c.wantHost("a former listener", first, false)
	announce()
	c.Hosts[1] = nil
	c.Pass(2 * time.Second)
	c.wantMembers(0, "a")
	c.wantHost("its daemon has drained and stopped", second, true)
}
