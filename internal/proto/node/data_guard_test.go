// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/access"
	"evensong/internal/proto/data"
	"evensong/internal/proto/datajson"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/session"
	"evensong/internal/proto/update"
)

// announcePort lets a daemon announce a port for etcd's clients.
func (c *cluster) announcePort(node int, guarded bool) {
	n := c.nodes[node]
	call := &dataserver.Call{Do: dataserver.CallStatus, Port: update.Port{URL: "https://a:2379", Guarded: guarded}}
	n.m.HandleCalls(c.Now, []*dataserver.Call{call}, &n.fx)
	n.fx.Calls = nil
	c.after(node)
	c.Pass(50 * time.Millisecond)
}

func (c *cluster) openKeys(k *nativeConn, id uint32) {
	c.send(k.testConn, frame.AppendNativeOpen(nil, &frame.NativeOpenInfo{
		Copy: id, Kind: uint8(update.Map), Space: []byte(update.StoreSpace), Object: []byte(update.StoreMap),
	}))
}

// wantEvents compares the beginnings of the events of a client.
func (c *cluster) wantEvents(k *nativeConn, want ...string) {
	c.t.Helper()
	c.Pass(50 * time.Millisecond)
	got := c.dataEvents(k)
	for i := range max(len(got), len(want)) {
		if len(got) != len(want) || !strings.HasPrefix(got[i], want[i]) {
			c.t.Fatalf("got  %q\nwant %q", got, want)
		}
	}
}

// A guarded port closes its space at a daemon without that port, until a rule opens it.
func TestGuard(t *testing.T) {
	c := dataCluster(t, "a", "b", "c")
	x, plain := c.dialData(1, "x"), c.connect(1, "plain", false)
	c.announcePort(0, false)
	c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)))
	c.wantEvents(x, "answer 0")
	o := update.Operation{Client: c.registration(77), Number: 1, Space: update.StoreSpace, Object: update.StoreMap}
	put := func() { c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, o.AppendPut(nil, "k", []byte("v")))) }
	c.openKeys(x, 1)
	put()
	c.wantEvents(x, "copy 1", "change 1", "answer 1")

	c.announcePort(0, true)
	c.wantEvents(x, "reject 1 OPEN -9: "+dataserver.GuardText(access.Read))
	c.openKeys(x, 2)
	c.wantEvents(x, "reject 2 OPEN -9")
	o.Number++
	put()
	c.wantEvents(x, "reject 2 UPDATE -9: the access rules do not permit this: "+dataserver.GuardText(access.Change))
	for _, request := range []string{
		`"do":"get","map":"keys","key":"k"`, `"do":"get","map":"keys","key":"k","stale":true`, `"do":"list"`,
		`"do":"export"`, `"do":"put","map":"keys","key":"k","value":1`, `"do":"add","counter":"n"`,
	} {
		c.askPlain(plain, "#plain#b", `{"space":"etcd",`+request+`}`)
		c.Pass(50 * time.Millisecond)
		if got := fmt.Sprint(c.answers(plain, "#!data#b")); !strings.Contains(got, "demands credentials") {
			t.Errorf("%s: %s", request, got)
		}
	}
	c.askPlain(plain, "#plain#b", `{"do":"add","counter":"n"}`)
	c.Pass(50 * time.Millisecond)
	c.askPlain(plain, "#plain#b", `{"do":"spaces"}`)
	got := fmt.Sprint(c.answers(plain, "#!data#b"))
	if strings.Contains(got, "etcd") || !strings.Contains(got, `"main"`) || !strings.Contains(got, `"hidden":true`) {
		t.Errorf("spaces: %s", got)
	}

	c.setAccess(1, &access.Rules{List: []access.Rule{{Allow: true, Points: access.SpacePoints}}}, session.Null())
	c.wantEvents(x, "data")
	c.openKeys(x, 3)
	put()
	c.wantEvents(x, "copy 3", "change 3", "answer 2")
	c.setAccess(1, nil, session.Null())
	c.wantEvents(x, "reject 3 OPEN -9", "data")

	c.announcePort(0, false)
	c.openKeys(x, 4)
	c.wantEvents(x, "data", "copy 4")
}

// A refused client gets a DATA frame when its right may be back, so it need not poll. Other clients get none, unless
// the guard ends.
func TestRefusedClientsHearOfRights(t *testing.T) {
	type change func(c *cluster, closed bool)
	for name, set := range map[string]change{
		"rules": func(c *cluster, closed bool) {
			rule := access.Rule{Allow: !closed, Points: access.SpacePoints}
			c.setAccess(1, &access.Rules{List: []access.Rule{rule}}, session.Null())
		},
		"guard": func(c *cluster, closed bool) { c.announcePort(0, closed) },
		"roles": func(c *cluster, closed bool) {
			change := data.AuthChange{Do: data.AuthDisable}
			if closed {
				change = enableUsers
			}
			c.changeUsers(change)
		},
	} {
		c := usersCluster(t)
		x, other := c.dialData(1, "x"), c.dialData(1, "other")
		set(c, true)
		c.openKeys(x, 1)
		c.wantEvents(x, "reject 1 OPEN -9")
		set(c, false)
		c.Pass(50 * time.Millisecond)
		heard := c.dataEvents(x)
		if len(heard) != 1 || !strings.HasPrefix(heard[0], "data 1 true") {
			t.Errorf("INVITED: after a change of the %s, the refused client gets %q", name, heard)
		}
		c.openKeys(x, 1)
		c.wantEvents(x, "copy 1")
		if name != "guard" {
			c.wantEvents(other)
		}
	}
}

// A daemon that was cut off while the guard began accepts no update of the space until its state has caught up.
func TestGuardAfterPartition(t *testing.T) {
	for _, guarded := range []bool{true, false} {
		c := dataCluster(t, "a", "b", "c")
		x, plain := c.dialData(2, "x"), c.connect(2, "plain", false)
		c.announcePort(0, false)
		c.send(x.testConn, frame.AppendNativeUpdate(nil, 1, update.AppendRegister(nil, 77)))
		c.askPlain(plain, "#plain#c", `{"do":"add","counter":"n"}`)
		c.wantEvents(x, "answer 0")
		c.answers(plain, "#!data#c")
		c.side[2] = 1
		c.Pass(2 * time.Second)
		c.announcePort(0, !guarded)
		c.announcePort(0, guarded)
		c.askPlain(plain, "#plain#c", `{"do":"put","space":"etcd","map":"keys","key":"json","value":1}`)

		c.lags = true
		work := func(nodes ...int) {
			for range 100 {
				c.Pass(20 * time.Millisecond)
				for _, i := range nodes {
					c.nodes[i].catchUp()
				}
			}
		}
		c.side[2] = 0
		work(0, 1)
		o := update.Operation{Client: c.registration(77), Number: 1, Space: update.StoreSpace, Object: update.StoreMap}
		put := frame.AppendNativeUpdate(nil, 1, o.AppendPut(nil, "native", []byte("1")))
		c.send(x.testConn, put)
		work(0, 1, 2)
		if events := c.dataEvents(x); !strings.HasPrefix(events[len(events)-1], "data 1") {
			t.Fatalf("the client is not told to retransmit: %q", events)
		}
		c.send(x.testConn, put)
		work(0, 1, 2)
		for _, key := range []string{"native", "json"} {
			if _, version := c.nodes[0].serve.State().Value(update.StoreSpace, update.StoreMap, key); version == 0 != guarded {
				t.Errorf("guarded %v: the key %q has version %d", guarded, key, version)
			}
		}
	}
}

// After a restart, a guard or a revocation can be in the part of the log that does not count as committed yet. This
// test gets such a log by a partition. Old keys stay hidden until a majority has decided.
func TestRightsInUncommittedLog(t *testing.T) {
	for _, guarded := range []bool{true, false} {
		c, x := stalledCluster(t)
		for i := range 3 {
			c.writeLog(i)
		}
		c.dataEvents(x)
		c.announcePort(1, guarded)
		plain := c.connect(0, "plain", false)
		c.side[0] = 1
		c.Pass(2 * time.Second)
		c.dataEvents(x)
		c.askPlain(plain, "#plain#a", `{"space":"etcd","do":"get","map":"keys","key":"k","stale":true}`)
		c.openKeys(x, 1)
		c.Pass(50 * time.Millisecond)
		answer, events := fmt.Sprint(c.answers(plain, "#!data#a")), fmt.Sprint(c.dataEvents(x))
		if strings.Contains(answer, "not found") == guarded || strings.Contains(events, "copy") == guarded {
			t.Errorf("UNKNOWN-RIGHTS: guarded %v: %s %s", guarded, answer, events)
		}
	}
}

// At the Unix socket, only root and the daemon's user pass the guard. Root needs no rule for a backup.
func TestGuardAtUnixSocket(t *testing.T) {
	c := dataCluster(t, "a")
	c.announcePort(0, true)
	ask := func(uid uint32, request string) bool {
		k := c.accept(0, true, netip.AddrPort{})
		c.nodes[0].m.HandleUser(k.id, uid)
		name := fmt.Sprint("u", k.id)
		c.greet(k, name, false)
		c.askPlain(k, "#"+name+"#a", `{"space":"etcd",`+request+`}`)
		c.Pass(50 * time.Millisecond)
		return strings.Contains(fmt.Sprint(c.answers(k, "#!data#a")), `"done"`)
	}
	const put, export = `"do":"put","map":"keys","key":"k","value":1`, `"do":"export","format":2`
	c.reconfigure(0, func(n *Config) { n.Session.OwnerUID = 100 })
	if !ask(0, put) || !ask(100, put) || ask(65534, put) || ask(65534, export) {
		t.Error("ROOT: without rules, the wrong users pass")
	}
	c.setAccess(0, &access.Rules{List: []access.Rule{{Allow: true, Points: access.SpacePoints, Cert: []access.Pattern{"*"}}}},
		session.Null())
	if !ask(0, export) || ask(0, put) || ask(65534, export) {
		t.Error("ROOT: with rules, the wrong users pass")
	}
	c.setAccess(0, &access.Rules{List: []access.Rule{{Points: access.SpacePoints}}}, session.Null())
	if ask(0, export) {
		t.Error("ROOT: a rule does not refuse root")
	}
}

// A client that could import users could log in as a name that may read.
func TestImportOfUsersNeedsBothRights(t *testing.T) {
	c := dataCluster(t, "a")
	c.setAccess(0, &access.Rules{List: []access.Rule{{Allow: true, Points: access.PointsOf(access.Change)}}}, session.Null())
	k := c.connect(0, "x", false)
	r := datajson.Request{Do: datajson.DoImport, Space: update.StoreSpace, Map: update.StoreMap, Auth: (&data.Auth{}).Append(nil)}
	c.askPlain(k, "#x#a", string(r.Encode()))
	c.Pass(50 * time.Millisecond)
	if got := fmt.Sprint(c.answers(k, "#!data#a")); !strings.Contains(got, "permits this client to read") {
		t.Error(got)
	}
}
