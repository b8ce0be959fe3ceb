// SPDX-License-Identifier: Apache-2.0

package groups

import (
	"fmt"
	"slices"
	"testing"

	"evensong/internal/proto/evs"
)

func viewText(group, id, cause string, members []string, sets [][]string, mine int) string {
	return fmt.Sprintf("view %s %s %s %v %v own %d", group, id, cause, members, sets, mine)
}

func rename(ids map[string]string, id string) string {
	if ids[id] == "" {
		ids[id] = fmt.Sprint("v", len(ids)+1)
	}
	return ids[id]
}

// transcript writes down what sessions get.
type transcript struct {
	ids     map[string]string
	lines   map[string][]string
	details bool // write the details of views and self-leaves, which vectors do not have
}

func (x *transcript) add(name string, d *Delivery) {
	var s string
	switch d.Kind {
	case KindView:
		s = viewText(d.Group, rename(x.ids, fmt.Sprint(d.ID)), d.View.Cause.String(), privates(d.View.Members), setNames(d.View), d.Mine)
		if x.details {
			s += " " + d.View.Detail.String()
		}
	case KindSignal:
		s = fmt.Sprint("signal ", d.Group, " ", rename(x.ids, fmt.Sprint(d.ID)))
	case KindSelfLeave:
		s = "self-leave " + d.Group
		if x.details {
			s += " " + d.Detail.String()
		}
	case KindAck:
		id := "-"
		if d.ID != (evs.ViewID{}) {
			id = rename(x.ids, fmt.Sprint(d.ID))
		}
		s = fmt.Sprint("ack ", d.Request, " ", [...]string{"done", "unchanged", "void", "forbidden"}[d.Outcome], " ", d.Group, " ", id)
	case KindReceipt:
		s = fmt.Sprint("receipt ", d.Request)
	case KindData:
		var gs []string
		for _, g := range d.Data.Groups {
			gs = append(gs, string(g))
		}
		s = fmt.Sprint("data ", d.Sender, gs, string(d.Data.Body))
	}
	x.lines[name] = append(x.lines[name], s)
}

// cluster is d1, d2, d3 under hand control.
type cluster struct {
	t    *testing.T
	x    transcript
	ds   map[string]*node
	ring uint64
}

type node struct {
	c     *cluster
	id    evs.ProcID
	m     *Machine
	fx    Effects
	users map[uint64]string
	ring  evs.RingID
}

// freshCluster returns daemons that have no configuration yet.
func freshCluster(t *testing.T, names ...string) *cluster {
	c := &cluster{t: t, ds: map[string]*node{}, x: transcript{ids: map[string]string{}, lines: map[string][]string{}}}
	for i, n := range names {
		id := evs.ProcID{Rank: uint16(i + 1), Name: n, Inc: evs.Incarnation(0x1000 + i)}
		c.ds[n] = &node{c: c, id: id, m: New(Config{Me: id}), users: map[uint64]string{}}
	}
	return c
}

// newCluster returns daemons that are each alone in a configuration.
func newCluster(t *testing.T, names ...string) *cluster {
	c := freshCluster(t, names...)
	for _, n := range names {
		c.regular(n)
	}
	return c
}

// open starts session "user" at a daemon; numbers are given in order of opening, from 1.
func (n *node) open(user string, notices bool) uint64 {
	num := uint64(len(n.users) + 1)
	n.users[num] = user
	n.m.Open(num, user, notices)
	return num
}

func (n *node) flush() []Submit {
	n.c.t.Helper()
	if err := n.m.CheckInvariants(); err != nil {
		n.c.t.Fatal(err)
	}
	for i := range n.fx.Deliveries {
		d := &n.fx.Deliveries[i]
		for _, s := range d.Sessions {
			n.c.x.add(privateName(n.users[s], n.id), d)
		}
	}
	out := slices.Clone(n.fx.Submits)
	n.fx.Reset()
	return out
}

// deliver gives a payload from one daemon to several.
func (c *cluster) deliver(from string, service evs.Service, payload []byte, to ...string) {
	c.t.Helper()
	for _, n := range to {
		d := c.ds[n]
		d.m.HandleMessage(c.ds[from].id, service, payload, &d.fx)
		if s := d.flush(); len(s) != 0 {
			c.t.Fatalf("%s submits %d messages", n, len(s))
		}
	}
}

func (c *cluster) ids(names []string) []evs.ProcID {
	var out []evs.ProcID
	for _, n := range names {
		out = append(out, c.ds[n].id)
	}
	return out
}

// transitional informs the named daemons that they stay together.
func (c *cluster) transitional(names ...string) {
	c.t.Helper()
	for _, n := range names {
		d := c.ds[n]
		conf := &evs.Configuration{ID: evs.TransitionalID(d.ring, evs.RingID{Seq: c.ring + 1, Rep: c.ds[names[0]].id.Inc}), Members: c.ids(names)}
		d.m.HandleTransitional(conf, &d.fx)
		d.flush()
	}
}

// regular installs a configuration of the named daemons and lets its exchange end.
func (c *cluster) regular(names ...string) {
	c.t.Helper()
	digests := c.install(names...)
	type msg struct {
		from string
		Submit
	}
	var all []msg
	for _, n := range names {
		for _, s := range digests[n] {
			all = append(all, msg{n, s})
		}
	}
	for len(all) > 0 {
		s := all[0]
		all = all[1:]
		for _, n := range names {
			d := c.ds[n]
			d.m.HandleMessage(c.ds[s.from].id, s.Service, s.Payload, &d.fx)
			for _, s := range d.flush() {
				all = append(all, msg{n, s})
			}
		}
	}
	for _, n := range names {
		if c.ds[n].m.Exchanging() {
			c.t.Fatalf("%s still exchanges", n)
		}
	}
}
