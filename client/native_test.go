// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"evensong/client"
	"evensong/daemon"
	"evensong/internal/testing/testdaemon"
)

// cluster starts n daemons that form one ring. It returns them with their addresses for clients.
func cluster(t *testing.T, n int) ([]*daemon.Daemon, []string) {
	t.Helper()
	return clusterWith(t, n, func(*daemon.Config) {})
}

func clusterWith(t *testing.T, n int, set func(*daemon.Config)) ([]*daemon.Daemon, []string) {
	t.Helper()
	ds := testdaemon.OnSockets(t).StartAll(testdaemon.Names(n), set)
	addrs := testdaemon.Addresses(ds)
	for _, addr := range addrs {
		c, err := client.Dial(within(t), "evensong://"+addr)
		if err != nil {
			t.Fatal(err)
		}
		for len(c.Peers()) < n-1 { // until the daemons are connected
			next[*client.Peers](t, c)
		}
		c.Close()
	}
	return ds, addrs
}

// receiver is a Conn or a Roamer.
type receiver interface {
	Next(context.Context) (client.Event, error)
}

// next returns the next event of a type, and skips others.
func next[T client.Event](t *testing.T, c receiver) T {
	t.Helper()
	ctx := within(t)
	for {
		ev, err := c.Next(ctx)
		if err != nil {
			t.Fatalf("waiting for a %T: %v", *new(T), err)
		}
		if e, ok := ev.(T); ok {
			return e
		}
	}
}

func view(t *testing.T, c receiver, members ...string) *client.View {
	t.Helper()
	for {
		if v := next[*client.View](t, c); slices.Equal(slices.Sorted(slices.Values(v.Members)), slices.Sorted(slices.Values(members))) {
			return v
		}
	}
}

// TestNativeProtocol has sessions of both client protocols in one group. It tests acknowledged requests, queries,
// details and large messages.
func TestNativeProtocol(t *testing.T) {
	_, addrs := cluster(t, 1)
	ctx := within(t)
	a, old := dialDaemon(t, "evensong://"+addrs[0], "äußerst langer Name"), dialDaemon(t, addrs[0], "old")
	s, ok := a.Session()
	if !ok || s.Daemon != "d0" || s.Cluster != t.Name() || s.MaxMessage < 1<<20 || s.Ping == 0 || s.ShortName == a.PrivateGroup() || len(s.ShortName) > 31 {
		t.Errorf("session %+v, %v", s, ok)
	}
	if a.PrivateGroup() != "#äußerst langer Name#d0" {
		t.Errorf("private group %q", a.PrivateGroup())
	}
	if _, ok := old.Session(); ok {
		t.Error("a session of the Spread protocol has one of the Evensong protocol")
	}
	ack, err := a.JoinAcked(ctx, "g")
	if err != nil || !ack.Changed {
		t.Fatalf("join: %+v, %v", ack, err)
	}
	if v := next[*client.View](t, a); v.ID != ack.View || v.Cause != client.CausedByJoin || v.Detail != client.DetailAsked || v.Joined != a.PrivateGroup() {
		t.Errorf("after view %v: %v", ack.View, v)
	}
	if ack, err := a.JoinAcked(ctx, "g"); err != nil || ack.Changed {
		t.Errorf("second join: %+v, %v", ack, err)
	}
	if err := old.Join(ctx, "g"); err != nil {
		t.Fatal(err)
	}
	v := view(t, a, a.PrivateGroup(), "#old#d0")
	if w := view(t, old, s.ShortName, "#old#d0"); w.ID != v.ID {
		t.Errorf("views %v and %v", v, w)
	}

	// Queries work without a membership.
	if g, err := a.GroupView(ctx, "g"); err != nil || g.View != v.ID || !slices.Equal(g.Members, v.Members) {
		t.Errorf("%+v, %v, want %v", g, err, v)
	}
	if g, err := a.GroupView(ctx, "nothing here"); !errors.Is(err, client.ErrNoGroup) || g.Members != nil {
		t.Errorf("view of no group: %+v, %v", g, err)
	}
	if _, err := old.GroupView(ctx, "g"); !errors.Is(err, client.ErrUnsupported) {
		t.Errorf("view of a group in the Spread protocol: %v", err)
	}
	if list, err := a.Groups(ctx); err != nil || len(list) != 1 || list[0].Name != "g" || list[0].Members != 2 {
		t.Errorf("groups %v, %v", list, err)
	}

	// Members of both protocols receive complete messages of any size.
	big := bytes.Repeat([]byte("0123456789abcdef"), 1<<16) // 1 MiB
	if err := a.MulticastAcked(ctx, client.Safe, -3, big, "g", strings.Repeat("long", 30)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []*client.Conn{a, old} {
		m := next[*client.Message](t, c)
		if !bytes.Equal(m.Data, big) || m.Type != -3 || m.Service != client.Safe || m.EndianMismatch || m.Groups[0] != "g" {
			t.Errorf("%v", m)
		}
		if want := map[*client.Conn]string{a: a.PrivateGroup(), old: s.ShortName}[c]; m.Sender != want {
			t.Errorf("sender %q, want %q", m.Sender, want)
		}
	}
	if err := old.Send(ctx, s.ShortName, []byte("to you")); err != nil {
		t.Fatal(err)
	}
	if m := next[*client.Message](t, a); string(m.Data) != "to you" || m.Sender != "#old#d0" || m.Service != client.Agreed || m.Type != 0 {
		t.Errorf("%v", m)
	}
	if err := a.Multicast(ctx, client.Agreed, 0, make([]byte, s.MaxMessage+1), "g"); !errors.Is(err, client.ErrMessageTooLong) {
		t.Errorf("too long a message: %v", err)
	}

	// Members can distinguish a crash from Close.
	old.Abort()
	if v := next[*client.View](t, a); v.Cause != client.CausedByDisconnect || v.Detail != client.DetailLost {
		t.Errorf("after a crash: %v", v)
	}
	polite := dialDaemon(t, addrs[0], "polite")
	if err := polite.Join(ctx, "g"); err != nil {
		t.Fatal(err)
	}
	view(t, a, a.PrivateGroup(), "#polite#d0")
	if err := polite.Close(); err != nil {
		t.Fatal(err)
	}
	if v := view(t, a, a.PrivateGroup()); v.Detail != client.DetailAsked {
		t.Errorf("after a good-bye: %v", v)
	}
	if ack, err := a.LeaveAcked(ctx, "g"); err != nil || !ack.Changed || ack.View != (client.ViewID{}) {
		t.Errorf("leave: %+v, %v", ack, err)
	}
	if l := next[*client.SelfLeave](t, a); l.Group != "g" || l.Detail != client.DetailAsked {
		t.Errorf("%v", l)
	}
	if err := a.Close(); err != nil {
		t.Error(err)
	}
	if _, err := a.Groups(ctx); !errors.Is(err, client.ErrClosed) {
		t.Errorf("a query behind Close: %v", err)
	}
}

// TestEvict removes members of both client protocols. Only a member can evict, and only in the named view.
func TestEvict(t *testing.T) {
	_, addrs := cluster(t, 1)
	ctx := within(t)
	a, b, old := dialDaemon(t, "evensong://"+addrs[0], "a"), dialDaemon(t, "evensong://"+addrs[0], "b"), dialDaemon(t, addrs[0], "old")
	for _, c := range []*client.Conn{a, b, old} {
		if err := c.Join(ctx, "g"); err != nil {
			t.Fatal(err)
		}
	}
	v := view(t, a, "#a#d0", "#b#d0", "#old#d0")
	if err := a.Evict(ctx, "g", "#b#d0", client.ViewID{1, 2, 3}); !errors.Is(err, client.ErrViewGone) {
		t.Errorf("evict in another view: %v", err)
	}
	if err := a.Evict(ctx, "g", "#b#d0", v.ID); err != nil {
		t.Fatal(err)
	}
	if l := next[*client.SelfLeave](t, b); l.Detail != client.DetailEvicted {
		t.Errorf("the evicted one: %v", l)
	}
	w := view(t, a, "#a#d0", "#old#d0")
	if w.Cause != client.CausedByLeave || w.Left != "#b#d0" || w.Detail != client.DetailEvicted {
		t.Errorf("the others: %v", w)
	}
	if err := b.Evict(ctx, "g", "#a#d0", w.ID); !errors.Is(err, client.ErrNotMember) {
		t.Errorf("evict by somebody outside: %v", err)
	}
	if err := a.Evict(ctx, "g", "#old#d0", w.ID); err != nil {
		t.Fatal(err)
	}
	if l := next[*client.SelfLeave](t, old); l.Group != "g" {
		t.Errorf("Spread's client: %v", l)
	}
	if err := old.Evict(ctx, "g", "#a#d0", w.ID); !errors.Is(err, client.ErrUnsupported) {
		t.Errorf("evict in the Spread protocol: %v", err)
	}
}

// TestNativeRefusals: refusals in the handshake have a code, a reason and a sentence.
func TestNativeRefusals(t *testing.T) {
	_, addrs := cluster(t, 1)
	ctx := within(t)
	dialDaemon(t, "evensong://"+addrs[0], "taken")
	for _, r := range []struct {
		name string
		opt  client.Option
		code client.Code
	}{
		{"in use", client.WithName("taken"), client.ErrNotUnique},
		{"illegal", client.WithName("a#b"), client.ErrIllegalName},
		{"too long", client.WithName(strings.Repeat("x", 254)), client.ErrIllegalName},
		{"method", client.WithAuth(client.AuthPassword("u", "p")), client.ErrAuth},
	} {
		_, err := client.Dial(ctx, "evensong://"+addrs[0], r.opt)
		if !errors.Is(err, r.code) {
			t.Errorf("%s: %v", r.name, err)
		}
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Detail == "" || r.name != "method" && e.Reason == "" {
			t.Errorf("%s: no reason in %v", r.name, err)
		} else if strings.Count(err.Error(), e.Detail) != 1 {
			t.Errorf("%s: the sentence is there twice, or not: %v", r.name, err)
		}
	}
	c := dialDaemon(t, "evensong://"+addrs[0], "c")
	for _, g := range []string{"", "#x", "a\nb", strings.Repeat("x", 256), "\xff"} {
		if err := c.Join(ctx, g); !errors.Is(err, client.ErrIllegalGroup) {
			t.Errorf("join %q: %v", g, err)
		}
	}
	if err := c.Join(ctx, "Gruppe mit Leerzeichen und ß"); err != nil {
		t.Error(err)
	}
	if v := next[*client.View](t, c); v.Group != "Gruppe mit Leerzeichen und ß" {
		t.Errorf("%v", v)
	}
}

// TestRoamer: the session's daemon stops. The Roamer reports the loss, moves to another daemon whose address it has
// learned, and reports that too.
func TestRoamer(t *testing.T) {
	ds, addrs := cluster(t, 2)
	ctx := within(t)
	r, err := client.Roam(ctx, []string{"evensong://" + addrs[0]}, client.WithName("wanderer"))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for len(r.Conn().Peers()) == 0 { // the other daemon announces its address shortly after the ring has formed
		next[*client.Peers](t, r)
	}
	stays := dialDaemon(t, "evensong://"+addrs[1], "stays")
	for _, join := range []func(context.Context, string) error{r.Join, stays.Join} {
		if err := join(ctx, "g"); err != nil {
			t.Fatal(err)
		}
	}
	view(t, stays, "#wanderer#d0", "#stays#d1")
	if err := ds[0].Close(); err != nil {
		t.Fatal(err)
	}
	l := next[*client.Lost](t, r)
	if e, ok := errors.AsType[*client.Error](l.Err); !ok || e.Reason != "shutdown" || l.Address != "evensong://"+addrs[0] {
		t.Errorf("%v", l)
	}
	if err := r.Multicast(ctx, client.Agreed, 0, nil, "g"); !errors.Is(err, client.ErrConnectionClosed) {
		t.Errorf("a message while there is no session: %v", err)
	}
	m := next[*client.Moved](t, r)
	if m.PrivateGroup != "#wanderer#d1" || !slices.Equal(m.Rejoins, []string{"g"}) || m.Address != "evensong://"+addrs[1] {
		t.Errorf("%v", m)
	}
	view(t, r, "#wanderer#d1", "#stays#d1")
	if err := r.Multicast(ctx, client.Agreed, 0, []byte("here again"), "g"); err != nil {
		t.Fatal(err)
	}
	if got := next[*client.Message](t, stays); got.Sender != "#wanderer#d1" {
		t.Errorf("%v", got)
	}
	// No daemon is left. The wait ends with its context.
	if err := ds[1].Close(); err != nil {
		t.Fatal(err)
	}
	next[*client.Lost](t, r)
	short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	if ev, err := r.Next(short); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, %v", ev, err)
	}
	if err := r.Close(); err != nil {
		t.Error(err)
	}
	if _, err := r.Next(ctx); !errors.Is(err, client.ErrClosed) {
		t.Errorf("behind Close: %v", err)
	}
}

// TestWithPing: the session has the requested interval of pings, within the daemon's limits.
func TestWithPing(t *testing.T) {
	_, addrs := cluster(t, 1)
	for i, row := range []struct{ asked, want time.Duration }{
		{2500 * time.Millisecond, 2500 * time.Millisecond},
		{time.Millisecond, time.Second},
		{2 * time.Hour, time.Hour},
		{0, 0},
		{-time.Second, 0},
	} {
		c := dialDaemon(t, "evensong://"+addrs[0], fmt.Sprint("c", i), client.WithPing(row.asked))
		if s, ok := c.Session(); !ok || s.Ping != row.want {
			t.Errorf("WithPing(%v): interval %v, %v, want %v", row.asked, s.Ping, ok, row.want)
		}
	}
}

// Another cluster takes over an address. A Roamer moves there only if the program has given that address.
func TestRoamerStaysInCluster(t *testing.T) {
	stranger := testdaemon.Listening(t, daemon.Config{Cluster: "staging"})
	for given := 1; given <= 2; given++ {
		ds, addrs := cluster(t, 2)
		ctx, cancel := context.WithCancel(within(t))
		defer cancel()
		visits := 0
		dial := client.WithDialFunc(func(ctx context.Context, network, address string) (net.Conn, error) {
			if address == addrs[1] {
				address = stranger
				visits++
			}
			if visits == 2 {
				cancel()
			}
			return new(net.Dialer).DialContext(ctx, network, address)
		})
		r, err := client.Roam(ctx, []string{"evensong://" + addrs[0], "evensong://" + addrs[1]}[:given], dial)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		_ = ds[0].Close()
		next[*client.Lost](t, r)
		event, err := r.Next(ctx)
		if visits == 0 || (err == nil) != (given == 2) {
			t.Errorf("%d given addresses, %d visits: %v, %v", given, visits, event, err)
		}
	}
}
