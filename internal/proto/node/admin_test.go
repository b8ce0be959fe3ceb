// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
)

// TestAdminMessages: admin planes reach each other, and no client can speak to them.
func TestAdminMessages(t *testing.T) {
	c := newTunedCluster(t, func(*Config) {}, "a", "b")
	send := func(i int, to, text string) AdminReach {
		defer c.after(i)
		return c.nodes[i].m.SendAdmin(c.Now, to, []byte(text), &c.nodes[i].fx)
	}
	for _, x := range []struct {
		from int
		to   string
		want AdminReach
	}{{0, "b", AdminReached}, {1, "a", AdminReached}, {1, "b", AdminReached}, {0, "c", AdminAbsent}} {
		if got := send(x.from, x.to, "from "+c.nodes[x.from].m.cfg.Me.Name); got != x.want {
			t.Errorf("from %d to %s: %d, want %d", x.from, x.to, got, x.want)
		}
	}
	if got := send(0, "b", strings.Repeat("x", adminQueue+1)); got != AdminBusy {
		t.Errorf("a message that is too long: %d", got)
	}
	// Clients can only try.
	x, native := c.connect(0, "x", false), c.dialNative(1, "y")
	for _, to := range [][]string{{"#!admin#b"}, {"#x#a", "#!admin#b"}} {
		c.send(x, frame.AppendMulticast(nil, "#x#a", frame.MulticastType(evs.Agreed, false), 7, to, []byte("from x")))
		c.send(native.testConn, castNative(9, evs.Safe, []byte("from y"), to...))
	}
	c.Pass(50 * time.Millisecond)
	if want := []string{"a: from b", "b: from a", "b: from b"}; !slices.Equal(slices.Sorted(slices.Values(c.admin)), want) {
		t.Errorf("messages %q, want %q", c.admin, want)
	}
	if got := c.messages(x); len(got) != 2 {
		t.Errorf("the client has %d messages, want those to itself", len(got))
	}
	// No session has the short name.
	if s := evs.ShortPrivate("#Ångström#a", "Ångström", evs.AdminSession, "a"); s != frame.PrivateName(evs.AdminUser, "a") {
		t.Errorf("session %d is %s", evs.AdminSession, s)
	}
	c.nodes[0].m.lastID = evs.AdminSession - 1
	if k := c.dialNative(0, "Ångström"); k.id != evs.AdminSession+1 {
		t.Errorf("session %d", k.id)
	}
}
