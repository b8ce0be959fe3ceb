// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/evs"
	"evensong/internal/testing/testlong"
)

// inState brings d1 of a cluster of d1, d2 to a state; session "a" of d1 is in "g" unless the state is Fresh or
// Learning. d2 is a member of the configuration in Stable, Exchange and Learning.
func inState(t *testing.T, s State) (*Machine, *cluster) {
	if s == Fresh {
		c := freshCluster(t, "d1", "d2")
		c.ds["d1"].open("a", true)
		return c.ds["d1"].m, c
	}
	c := newCluster(t, "d1", "d2")
	d := c.ds["d1"]
	num := d.open("a", true)
	if s != Learning {
		c.deliver("d1", evs.Agreed, appendJoin(nil, num, "a", "g"), "d1")
	}
	exchange := func(sums ...tableSum) {
		conf := &evs.Configuration{
			ID: evs.RegularID(evs.RingID{Seq: 9, Rep: d.id.Inc}), Members: c.ids([]string{"d1", "d2"}),
			Origins: []evs.RingID{d.ring, c.ds["d2"].ring},
		}
		d.m.HandleRegular(conf, evs.DetailDaemons, &d.fx)
		d.ring = conf.ID.New
		for i, sum := range sums {
			d.m.HandleMessage(conf.Members[i], evs.Agreed, appendDigest(nil, d.ring, []uint16{uint16(i)}, sum), &d.fx)
		}
	}
	switch s {
	case Stable, Transitional:
		c.transitional("d1")
		c.transitional("d2")
		c.regular("d1", "d2")
		if s == Transitional {
			c.transitional("d1")
		}
	case Exchange:
		c.transitional("d1")
		exchange(d.m.sum(), tableSum{groups: 1})
	case Aborted:
		c.transitional("d1")
		exchange()
		c.transitional("d1")
	case Learning:
		c.transitional("d1")
		exchange(tableSum{}, tableSum{groups: 1})
	}
	d.flush()
	c.x.lines = map[string][]string{}
	if d.m.State() != s {
		t.Fatalf("state %v, want %v", d.m.State(), s)
	}
	return d.m, c
}

// TestStateTable walks the table of the package documentation.
func TestStateTable(t *testing.T) {
	states := []State{Fresh, Stable, Transitional, Exchange, Aborted, Learning}
	rows := []struct {
		input string
		run   func(c *cluster, d *node)
		want  [6]string
	}{
		{"open, close", func(c *cluster, d *node) {
			d.m.Close(d.open("z", true))
		}, [6]string{"", "", "", "", "", ""}},
		{"data", func(c *cluster, d *node) {
			d.m.HandleMessage(d.id, evs.Agreed, mcast(1, "a", "x", 0x10, "g", "#a#d1"), &d.fx)
		}, [6]string{"drop no membership yet", "data", "data", "unready, queued", "drop sent before the membership changed", "data"}},
		{"reliable data", func(c *cluster, d *node) {
			d.m.HandleMessage(d.id, evs.Reliable, mcast(1, "a", "x", 0x02, "g", "#a#d1"), &d.fx)
		}, [6]string{"drop no membership yet", "data", "data", "queued", "drop sent before the membership changed", "data"}},
		{"join", func(c *cluster, d *node) {
			d.m.HandleMessage(d.id, evs.Agreed, appendJoin(nil, 1, "a", "h"), &d.fx)
		}, [6]string{"drop no membership yet", "view view", "view view", "unready, queued", "drop sent before the membership changed", "queued"}},
		{"state for this ring", func(c *cluster, d *node) {
			d.m.HandleMessage(c.ds["d2"].id, evs.Agreed, encodeState(d.ring, []uint16{1}, nil, 100)[0], &d.fx)
		}, [6]string{"drop outdated group state", "drop outdated group state", "drop outdated group state", "1 left", "drop outdated group state", "ready to stable"}},
		{"state for another", func(c *cluster, d *node) {
			d.m.HandleMessage(c.ds["d2"].id, evs.Agreed, encodeState(evs.RingID{Seq: 77}, []uint16{1}, nil, 100)[0], &d.fx)
		}, [6]string{"drop outdated group state", "drop outdated group state", "drop outdated group state", "drop outdated group state", "drop outdated group state", "drop outdated group state"}},
		{"transitional", func(c *cluster, d *node) {
			conf := &evs.Configuration{ID: evs.TransitionalID(d.ring, evs.RingID{Seq: 100}), Members: []evs.ProcID{d.id}}
			d.m.HandleTransitional(conf, &d.fx)
		}, [6]string{"panic", "to transitional", "panic", "abort to aborted", "panic", "abort"}},
		{"regular", func(c *cluster, d *node) {
			conf := &evs.Configuration{ID: evs.RegularID(evs.RingID{Seq: 100}), Members: []evs.ProcID{d.id}, Origins: []evs.RingID{d.ring}}
			d.m.HandleRegular(conf, evs.DetailDaemons, &d.fx)
		}, [6]string{"exchange to exchange", "panic", "exchange to exchange", "panic", "exchange to exchange", "panic"}},
	}
	for _, row := range rows {
		for i, s := range states {
			m, c := inState(t, s)
			d := c.ds["d1"]
			var got []string
			if panics(func() { row.run(c, d) }) {
				got = append(got, "panic")
			} else {
				for _, n := range d.fx.Notes {
					if n.Kind == NoteDrop {
						got = append(got, "drop "+n.Drop.String())
					} else {
						got = append(got, n.Kind.String())
					}
				}
				for _, x := range d.fx.Deliveries {
					got = append(got, x.Kind.String())
				}
				if m.State() != s {
					got = append(got, "to "+m.State().String())
				}
				if m.ex.queue != nil {
					if len(got) > 0 {
						got[len(got)-1] += ","
					}
					got = append(got, "queued")
				} else if m.state == Exchange && m.ex.left < 2 && len(m.ex.covered) == 2 {
					got = append(got, fmt.Sprint(m.ex.left, " left"))
				}
				d.flush()
			}
			if g := strings.Join(got, " "); g != row.want[i] {
				t.Errorf("%s in %v: got %q, want %q", row.input, s, g, row.want[i])
			}
		}
	}
}

// Well-formed but illegal messages are dropped, each for its own reason, and change nothing.
func TestDrops(t *testing.T) {
	m, c := inState(t, Stable)
	d := c.ds["d1"]
	stranger := evs.ProcID{Name: "x", Inc: 1}
	check := func(name string, from evs.ProcID, service evs.Service, p []byte, want Drop) {
		t.Helper()
		before := fmt.Sprint(m.Groups(), m.counter)
		m.HandleMessage(from, service, p, &d.fx)
		if len(d.fx.Notes) == 0 || d.fx.Notes[0].Drop != want || fmt.Sprint(m.Groups(), m.counter) != before {
			t.Errorf("%s: notes %+v, want drop %v", name, d.fx.Notes, want)
		}
		d.flush()
	}
	check("empty", d.id, evs.Agreed, nil, DropMalformed)
	check("unknown", d.id, evs.Agreed, []byte{9, 0, 0, 0}, DropMalformed)
	check("short data", d.id, evs.Agreed, []byte{byte(opData)}, DropMalformed)
	check("short join", d.id, evs.Agreed, []byte{byte(opJoin)}, DropMalformed)
	check("short state", d.id, evs.Agreed, []byte{byte(opState)}, DropMalformed)
	check("join without order", d.id, evs.FIFO, appendJoin(nil, 1, "a", "h"), DropService)
	check("state without order", d.id, evs.Reliable, encodeState(d.ring, []uint16{0}, nil, 100)[0], DropService)
	check("stranger", stranger, evs.Agreed, appendJoin(nil, 1, "a", "h"), DropSender)
	check("other name", d.id, evs.Agreed, appendJoin(nil, 1, "b", "h"), DropName)
	check("private name", d.id, evs.Agreed, appendJoin(nil, 1, "a", "#h"), DropName)

	m, c = inState(t, Exchange)
	d = c.ds["d1"]
	d2 := c.ds["d2"].id
	part := func(cover []uint16, i, n int) []byte {
		gs := []stateGroup{{name: "h", members: []stateMember{{1, 1, "u"}, {1, 2, "v"}, {1, 3, "w"}}}}
		parts := encodeState(d.ring, cover, gs, 1)
		if len(parts) != n {
			t.Fatalf("%d parts", len(parts))
		}
		return parts[i]
	}
	check("stranger's state", stranger, evs.Agreed, part([]uint16{1}, 0, 3), DropSender)
	check("speaks for others", d2, evs.Agreed, part([]uint16{0, 1}, 0, 3), DropSender)
	check("malformed", d2, evs.Agreed, part([]uint16{1}, 0, 3)[:30], DropMalformed)
	check("second part first", d2, evs.Agreed, part([]uint16{1}, 1, 3), DropStatePart)
	m.HandleMessage(d2, evs.Agreed, part([]uint16{1}, 0, 3), &d.fx)
	d.flush()
	check("twice", d2, evs.Agreed, part([]uint16{1}, 0, 3), DropStatePart)
	check("a part left out", d2, evs.Agreed, part([]uint16{1}, 2, 3), DropStatePart)
	check("overlap", d.id, evs.Agreed, part([]uint16{0, 1}, 0, 3), DropStatePart)
	m.ex.queueBytes = MaxQueueBytes
	m.HandleMessage(d2, evs.Reliable, mcast(1, "b", "x", 2, "g"), &d.fx)
	if d.fx.Notes[0].Drop != DropQueueFull {
		t.Errorf("full queue: %+v", d.fx.Notes)
	}
	m.ex.queueBytes = 0
	d.fx.Reset()
}

// Reliable messages that passed the last state come after the views, in their order (GRP-14).
func TestQueue(t *testing.T) {
	m, c := inState(t, Exchange)
	d := c.ds["d1"]
	d2 := c.ds["d2"].id
	p := mcast(1, "b", "early", 2, "g")
	m.HandleMessage(d2, evs.Reliable, p, &d.fx)
	if d.flush(); len(c.x.lines) != 0 || !m.Exchanging() {
		t.Fatal("delivered before the views")
	}
	clear(p) // the machine has its own copy
	m.HandleMessage(d2, evs.Agreed, encodeState(d.ring, []uint16{1}, []stateGroup{
		{name: "g", id: evs.ViewID{1, 2, 3}, members: []stateMember{{1, 1, "b"}}},
	}, 100)[0], &d.fx)
	own := encodeState(d.ring, []uint16{0}, m.ownState(), 100)[0]
	m.HandleMessage(d.id, evs.Agreed, own, &d.fx)
	if !d.fx.Ready {
		t.Fatal("not ready")
	}
	d.flush()
	c.expect(`
		#a#d1: view g v2 network [#a#d1 #b#d2] [[#a#d1] [#b#d2]] own 0
		#a#d1: data #b#d2[g]early`)
}

// A digest other than ours, sent for our set, is noted: the daemon stops for it.
func TestDiverged(t *testing.T) {
	c, _ := beginDigests(t)
	d := c.ds["d2"]
	m, other := d.m, d.m.sum()
	other.digest[0]++
	m.HandleMessage(c.ds["d1"].id, evs.Agreed, appendDigest(nil, d.ring, []uint16{0, 1}, other), &d.fx)
	if !slices.ContainsFunc(d.fx.Notes, func(n Note) bool { return n.Kind == NoteDiverged }) {
		t.Errorf("groups %v, notes %+v", m.Groups(), d.fx.Notes)
	}
	d.flush()
}

// A caller that breaks the contract stops the daemon.
func TestPanics(t *testing.T) {
	m, c := inState(t, Stable)
	d := c.ds["d1"]
	for name, f := range map[string]func(){
		"no name":      func() { New(Config{}) },
		"empty user":   func() { m.Open(5, "", true) },
		"number twice": func() { m.Open(1, "b", true) },
		"name twice":   func() { m.Open(5, "a", true) },
		"not a member": func() {
			m.HandleTransitional(&evs.Configuration{ID: evs.TransitionalID(d.ring, d.ring), Members: []evs.ProcID{c.ds["d2"].id}}, &d.fx)
		},
		"wrong kind": func() {
			m.HandleTransitional(&evs.Configuration{ID: evs.RegularID(d.ring), Members: []evs.ProcID{d.id}}, &d.fx)
		},
		"from nowhere": func() {
			m.HandleTransitional(&evs.Configuration{ID: evs.TransitionalID(d.ring, d.ring), Members: []evs.ProcID{d.id, {Name: "x"}}}, &d.fx)
		},
	} {
		if !panics(f) {
			t.Errorf("%s: no panic", name)
		}
	}
}

// A table of 100,000 members in 10,000 groups, and one group of 20,000: joins, an exchange, disconnects.
func TestLargeTable(t *testing.T) {
	testlong.Test(t, "large data")
	me := evs.ProcID{Name: "d", Inc: 1}
	m := New(Config{Me: me})
	var fx Effects
	ring := evs.RingID{}
	other := evs.ProcID{Name: "e", Inc: 2}
	// In the second exchange, the other daemon learns the table.
	exchange := func(members ...evs.ProcID) int {
		if m.State() == Stable {
			m.HandleTransitional(&evs.Configuration{ID: evs.TransitionalID(ring, evs.RingID{Seq: ring.Seq + 1, Rep: 1}), Members: []evs.ProcID{me}}, &fx)
		}
		next := evs.RingID{Seq: ring.Seq + 1, Rep: 1}
		m.HandleRegular(&evs.Configuration{ID: evs.RegularID(next), Members: members, Origins: []evs.RingID{ring, {}}[:len(members)]}, evs.DetailDaemons, &fx)
		ring = next
		if len(members) > 1 {
			m.HandleMessage(other, evs.Agreed, appendDigest(nil, ring, []uint16{1}, tableSum{}), &fx)
		}
		n := 0
		for parts := fx.Submits; len(parts) > 0 || m.More(); parts = fx.Submits {
			parts = slices.Clone(parts)
			fx.Reset()
			for _, s := range parts {
				if len(s.Payload) > DefaultStateBytes {
					t.Fatalf("part of %d bytes", len(s.Payload))
				}
				n++
				m.HandleMessage(me, s.Service, s.Payload, &fx)
			}
			m.Continue(&fx)
		}
		if m.State() != Stable {
			t.Fatal("exchange did not end")
		}
		fx.Reset()
		return n
	}
	exchange(me)
	var buf []byte
	const sessions, groups = 20000, 10000
	for i := range uint64(sessions) {
		user := fmt.Sprintf("u%05d", i*7919%sessions)
		for j := range uint64(5) {
			group := fmt.Sprintf("g%04d", (i+j*1999)%groups)
			if j == 0 {
				group = "all"
			}
			buf = appendJoin(buf[:0], i, user, group)
			m.HandleMessage(me, evs.Agreed, buf, &fx)
		}
		fx.Reset()
	}
	if n := exchange(me, other); n < 20 || len(m.Members("all")) != sessions {
		t.Fatalf("%d parts, %d members", n, len(m.Members("all")))
	}
	if err := m.CheckInvariants(); err != nil {
		t.Fatal(err)
	}
	for i := range uint64(sessions) {
		m.HandleMessage(me, evs.Safe, AppendDisconnect(buf[:0], i, fmt.Sprintf("u%05d", i*7919%sessions), evs.DetailAsked), &fx)
		fx.Reset()
	}
	if len(m.groups) != 0 || len(m.rosters) != 0 {
		t.Fatalf("%d groups and %d daemons with sessions are left", len(m.groups), len(m.rosters))
	}
}

// The simulations rely on CheckInvariants to notice each kind of broken state.
func TestCheckInvariants(t *testing.T) {
	var (
		m *Machine
		g *group
		s *session
	)
	stranger := evs.ProcID{Rank: 9, Name: "x", Inc: 99}
	for _, row := range []struct {
		state  State
		damage func()
		want   string
	}{
		{Stable, func() { m.conf = nil }, "with configuration"},
		{Stable, func() { m.state = Transitional }, "0 reachable daemons"},
		{Transitional, func() { m.primary = evs.PrimaryYes }, "PC-7"},
		{Stable, func() { m.peers = m.peers[:1] }, "stable with peers"},
		{Learning, func() { m.groups["g"] = &group{} }, "while the table is learned"},
		{Stable, func() { m.telling = &telling{} }, "a table is sent"},
		{Transitional, func() { m.peers = nil }, "peers []"},
		{Transitional, func() { m.peers = append(m.peers, stranger) }, "is not in"},
		{Transitional, func() { clear(m.came) }, "is out of reach"},
		{Stable, func() { m.ex.left = 1 }, "exchange is not empty"},
		{Exchange, func() { m.ex.streams = slices.Repeat([]*stream{{cover: []uint16{0}}}, 2) }, "states out of order"},
		{Exchange, func() { m.ex.left++ }, "exchange waits for"},
		{Exchange, func() { m.waitingConfs++ }, "0 configurations wait"},
		{Exchange, func() { m.ex.queueBytes++ }, "queue of 0 bytes"},
		{Stable, func() { m.routed = &group{name: "g"} }, "which is gone"},
		{Stable, func() { g.members = nil }, "with 0 members"},
		{Stable, func() { g.signalled = true }, "is signalled"},
		{Stable, func() { g.id[2]++ }, "the digest is"},
		{Stable, func() { m.names.count++ }, "names: 1 groups, 2 noted"},
		{Stable, func() { m.names.blocks[0] = []*group{g, g} }, `names: "g" behind "g"`},
		{Stable, func() { m.ended.count++ }, "ended views: 0 groups"},
		{Stable, func() { g.members = append(g.members, &s.Member) }, "out of order"},
		{Stable, func() { s.Proc = stranger }, "GRP-12"},
		{Transitional, func() { s.Proc = m.conf.Members[1] }, "GRP-7"},
		{Stable, func() { s.User = "b" }, "not the session of its key"},
		{Stable, func() { g.locals = nil }, "0 recipients"},
		{Stable, func() { s.place++ }, "in 1 groups"},
		{Stable, func() { s.groups.blocks[0] = slices.Repeat([]*group{g}, blockGroups+1) }, "a block of"},
		{Stable, func() { s.groups.blocks[0][0] = &group{name: "g"} }, `: group "g"`},
		{Stable, func() { s.home.memberships++ }, "1 memberships, 2 noted"},
		{Stable, func() { clear(m.byUser) }, "with 0 names"},
		{Stable, func() { m.byUser["a"].num++ }, "local session"},
	} {
		m, _ = inState(t, row.state)
		if g = m.groups["g"]; g != nil {
			s = m.session(g.members[0].Proc, g.members[0].Session)
		}
		row.damage()
		m.checked = false
		if err := m.CheckInvariants(); !strings.Contains(fmt.Sprint(err), row.want) {
			t.Errorf("%v: got %v, want %q", row.state, err, row.want)
		}
	}
}
