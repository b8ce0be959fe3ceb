// SPDX-License-Identifier: Apache-2.0

package conformance

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"evensong/internal/testing/testlong"
)

// largeMembers is more than notices of Spread can hold. That is some 4400 names for a join, leave or disconnect, and
// half of that for the network, because each name appears twice there.
const largeMembers = 4600

// TestLargeNotices: client-protocol 5.3, 5.7; features G33, W9. No notice is too large for the daemon.
func TestLargeNotices(t *testing.T) {
	testlong.Test(t, "4,600 clients")
	noticesOfGroup(t, largeMembers)
}

func TestNoticesOfManyMembers(t *testing.T) { noticesOfGroup(t, 300) }

func noticesOfGroup(t *testing.T, members int) {
	t.Parallel()
	c := newCluster(t)
	g := c.group("g")
	north, w := c.at("north"), c.at("east").open("w")
	n := north.open("~") // after all others of its daemon
	for _, p := range []*peer{n, w} {
		_ = p.conn.SetDeadline(time.Now().Add(5 * patience)) // many steps
	}
	var crowd []string
	for i := range members {
		user := fmt.Sprintf("m%05d", i)
		conn, err := north.server.openPlain(user)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		me := "#" + user + "#north"
		m := frame{typ: agreed, name: me, groups: []string{n.me}}
		if _, err := conn.Write(slicesJoin(frame{typ: join, name: me, groups: []string{g}}.bytes(), m.bytes())); err != nil {
			t.Fatal(err)
		}
		n.want("a message behind a join", m.delivered())
		crowd = append(crowd, me)
	}
	// The two sessions with notices come last.
	n.send(n.request(join, g))
	n.wantView(view{cause: byJoin, group: g, members: append(slices.Clone(crowd), n.me), who: n.me})
	w.send(w.request(join, g))
	all := slices.Concat(crowd, []string{n.me, w.me})
	same(func(*peer) view { return view{cause: byJoin, group: g, members: all, who: w.me} }, n, w)

	c.cut([]string{"north"}, []string{"east", "south"})
	for _, p := range []*peer{n, w} {
		if f := p.next(); len(f) != headerSize+12 {
			t.Fatalf("%s wants a signal and gets %d bytes", p.me, len(f))
		}
	}
	w.wantView(view{cause: byNetwork, group: g, members: []string{w.me}, sets: [][]string{{w.me}}})
	left := append(slices.Clone(crowd), n.me)
	n.wantView(view{cause: byNetwork, group: g, members: left, sets: [][]string{left}})
	c.cut()
	same(func(p *peer) view {
		v := view{cause: byNetwork, group: g, members: all, sets: [][]string{left, {w.me}}}
		if p == w {
			v.mine = 1
		}
		return v
	}, n, w)
	w.conn.Close()
	n.wantView(view{cause: byDisconnect, group: g, members: left, who: w.me})
}
