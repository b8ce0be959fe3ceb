// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"evensong/internal/proto/buf"
	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/order"
	"evensong/internal/proto/persist"
	"evensong/internal/sim/virtual"
)

// cluster has a few nodes on a perfect network in virtual time, to test nodes themselves. The simulator tests them with
// network faults.
type cluster struct {
	virtual.Network
	t     *testing.T
	nodes []*testNode
	side  []int // component of each node
	disk  disk
	lags  bool // the test itself calls testNode.apply
	notes []string
	shown []string // those that operators see by default
	admin []string // messages that admin planes got, as "daemon: text"
}

// disk is what stable storage does where Config.Stable is set.
type disk uint8

const (
	diskWorks disk = iota
	diskFull
	diskHangs // writes end once it works again
)

type testNode struct {
	c      *cluster
	i      int
	m      *Machine
	fx     Effects
	conns  map[uint64]*testConn
	hung   []order.Store
	known  membership.KnownVoters // the stored ones
	serve  *dataserver.Machine
	handed []dataserver.Input
	next   []func() // inputs that follow from effects
	logins []Login  // that wait for their check

	replies []dataserver.JSONReply
}

// testConn is a client's end of a connection.
type testConn struct {
	node   int
	id     uint64
	got    []byte
	rest   []byte // not taken by the node yet
	closed bool
	reason string
	deaf   bool // does not read, except through sip
}

func newCluster(t *testing.T, names ...string) *cluster {
	return newTunedCluster(t, func(*Config) {}, names...)
}

// newTunedCluster is newCluster with changes of the configuration.
func newTunedCluster(t *testing.T, tune func(*Config), names ...string) *cluster {
	c := &cluster{Network: virtual.NewNetwork(1, len(names)), t: t, nodes: make([]*testNode, len(names)), side: make([]int, len(names))}
	c.Delay = 100 * time.Microsecond
	c.Cut = func(from, to int) bool { return c.side[from] != c.side[to] }
	var peers []netip.AddrPort
	for i := range names {
		peers = append(peers, virtual.Address(i))
	}
	for i, name := range names {
		cfg := Config{Me: evs.ProcID{Rank: uint16(i), Name: name, Inc: evs.Incarnation(1000 + i)}, Cluster: "test", Peers: peers, Accelerated: true}
		cfg.NewCluster = true
		tune(&cfg)
		c.boot(i, cfg, rand.New(rand.NewPCG(1, uint64(i))))
	}
	c.Run(time.Second)
	for i, n := range c.nodes {
		if conf := n.m.Configuration(); conf == nil || len(conf.Members) != len(names) {
			t.Fatalf("node %d: configuration %v after a second, want all %d", i, conf, len(names))
		}
	}
	return c
}

// boot starts node i.
func (c *cluster) boot(i int, cfg Config, random *rand.Rand) *Machine {
	c.t.Helper()
	m, err := New(cfg, random, c.Now)
	if err != nil {
		c.t.Fatal(err)
	}
	n := &testNode{c: c, i: i, m: m, serve: dataserver.New(uint64(m.cfg.Me.Inc) << 32), conns: map[uint64]*testConn{}}
	c.nodes[i], c.Hosts[i] = n, n
	m.Start(c.Now, &n.fx)
	c.after(i)
	return m
}

// reboot starts daemon i again, without its data.
func (c *cluster) reboot(i int, change func(*Config)) *Machine {
	cfg := c.nodes[i].m.cfg
	cfg.Me.Inc += 1000
	change(&cfg)
	return c.boot(i, cfg, rand.New(rand.NewPCG(2, uint64(i))))
}

func (n *testNode) Deadline() time.Duration { return n.m.Deadline() }

func (n *testNode) Advance() {
	n.m.Advance(n.c.Now, &n.fx)
	n.c.after(n.i)
}

func (n *testNode) Receive(from int, b []byte) {
	room := (&buf.Pool{Overwrite: true}).Get(len(b))
	room.Bytes = append(room.Bytes, b...)
	n.m.HandleDatagram(n.c.Now, virtual.Address(from), room.Bytes, room, &n.fx)
	room.Release()
	n.c.after(n.i)
}

// apply lets package dataserver handle its inputs.
func (n *testNode) apply() {
	done := n.handed
	n.handed = nil
	if len(done) > 0 {
		var out dataserver.Effects
		n.serve.HandleInputs(n.c.Now, done, &out)
		n.m.HandleDataEffects(n.c.Now, done, &out, &n.fx)
	}
}

// catchUp lets package dataserver handle inputs until none is left.
func (n *testNode) catchUp() {
	for len(n.handed) > 0 {
		n.apply()
		n.c.after(n.i)
	}
}

// after performs what an input of node i asked for, and what follows from it.
func (c *cluster) after(i int) {
	n := c.nodes[i]
	for c.perform(i); ; c.perform(i) {
		if n.m.Deliver(c.Now, &n.fx) {
			continue
		}
		if len(n.next) == 0 {
			return
		}
		input := n.next[0]
		n.next = n.next[1:]
		input()
	}
}

// perform performs the effects of node i. The inputs that follow from them go to next.
func (c *cluster) perform(i int) {
	n := c.nodes[i]
	c.Send(i, n.fx.Sends)
	for _, id := range n.fx.Outputs {
		n.next = append(n.next, func() { c.drain(n, id) })
	}
	for _, cl := range n.fx.Closes {
		n.next = append(n.next, func() {
			c.drain(n, cl.Session)
			n.conns[cl.Session].closed = true
			n.conns[cl.Session].reason = cl.Reason.String()
		})
	}
	for _, id := range n.fx.Resumes {
		n.next = append(n.next, func() {
			k := n.conns[id]
			k.rest = k.rest[n.m.HandleInput(c.Now, id, k.rest, &n.fx):]
		})
	}
	n.hung = append(n.hung, n.fx.Stores...)
	if c.disk != diskHangs {
		for _, s := range n.hung {
			var err error
			if c.disk == diskFull {
				err = errors.New("no space left on device")
			}
			n.next = append(n.next, func() { n.m.HandleStored(c.Now, s.ID, err, &n.fx) })
		}
		n.hung = nil
	}
	for range n.fx.Writes {
		n.next = append(n.next, func() { n.m.HandleDiskWritten(c.Now, persist.Result{Space: ampleSpace}, &n.fx) })
	}
	for range n.fx.Snapshots {
		n.next = append(n.next, func() { n.m.HandleSnapshotWritten(c.Now, nil, &n.fx) })
	}
	if n.fx.KnownVoters != nil {
		n.known = *n.fx.KnownVoters
	}
	n.logins = append(n.logins, n.fx.Logins...)
	n.replies = append(n.replies, n.fx.Replies...)
	n.handed = append(n.handed, n.fx.Data...)
	if len(n.fx.Data) > 0 && !c.lags {
		n.next = append(n.next, n.apply)
	}
	for _, note := range n.fx.Notes {
		if c.notes = append(c.notes, note.Text); note.Level >= evs.Info {
			c.shown = append(c.shown, note.Text)
		}
	}
	for _, x := range n.fx.Admin {
		c.admin = append(c.admin, n.m.cfg.Me.Name+": "+string(x.Body))
	}
	n.fx.Reset()
	if err := n.m.CheckInvariants(); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) drain(n *testNode, id uint64) {
	k := n.conns[id]
	for !k.deaf {
		vec := n.m.Output(id, nil, 16)
		total := 0
		for _, v := range vec {
			k.got = append(k.got, v...)
			total += len(v)
		}
		if total == 0 {
			return
		}
		n.m.HandleWritten(c.Now, id, total, &n.fx)
	}
}

// sip lets a client that does not read take at most so many bytes.
func (c *cluster) sip(k *testConn, most int) {
	n := c.nodes[k.node]
	total := 0
	for _, v := range n.m.Output(k.id, nil, 64) {
		v = v[:min(len(v), most-total)]
		k.got = append(k.got, v...)
		total += len(v)
	}
	n.m.HandleWritten(c.Now, k.id, total, &n.fx)
	c.after(k.node)
}

func (c *cluster) dial(i int) *testConn { return c.dialFrom(i, netip.MustParseAddr("127.0.0.1")) }

func (c *cluster) dialFrom(i int, host netip.Addr) *testConn {
	return c.accept(i, false, netip.AddrPortFrom(host, 9))
}

// accept gives node i a new connection.
func (c *cluster) accept(i int, isUnix bool, peer netip.AddrPort) *testConn {
	n := c.nodes[i]
	id := n.m.HandleAccept(c.Now, isUnix, peer, &n.fx)
	k := &testConn{node: i, id: id}
	n.conns[id] = k
	c.after(i)
	return k
}

func (c *cluster) send(k *testConn, b []byte) {
	n := c.nodes[k.node]
	k.rest = append(k.rest, b...)
	k.rest = k.rest[n.m.HandleInput(c.Now, k.id, k.rest, &n.fx):]
	c.after(k.node)
}

func (c *cluster) hangUp(k *testConn) {
	n := c.nodes[k.node]
	n.m.HandleClosed(c.Now, k.id, &n.fx)
	c.after(k.node)
}

// connect does a whole handshake and forgets its bytes.
func (c *cluster) connect(i int, user string, membership bool) *testConn {
	c.t.Helper()
	return c.greet(c.dial(i), user, membership)
}

// nullChoice chooses the authentication method NULL, whose name always fits.
var nullChoice, _ = frame.AppendAuthChoice(nil, frame.AuthNull)

// greet makes the handshake of a new connection.
func (c *cluster) greet(k *testConn, user string, membership bool) *testConn {
	c.t.Helper()
	b := []byte{4, 4, 0, 0, byte(len(user))}
	if membership {
		b[3] = 1
	}
	c.send(k, append(b, user...))
	c.send(k, nullChoice)
	if len(k.got) == 0 || len(k.got) < int(k.got[0])+3 || k.got[1+k.got[0]] != 1 { // after the list of methods
		c.t.Fatalf("connect %q: got % x", user, k.got)
	}
	k.got = nil
	return k
}

// messages parses and removes the received bytes of a client.
func (c *cluster) messages(k *testConn) []frame.Message {
	var out []frame.Message
	for len(k.got) > 0 {
		c.t.Helper()
		m, n, fault := frame.ParseReceived(k.got)
		if fault != frame.FaultNone || n == 0 {
			c.t.Fatalf("client of node %d: %d bytes that are no message: %v", k.node, len(k.got), fault)
		}
		out = append(out, m)
		k.got = k.got[n:]
	}
	return out
}

func TestMulticastReachesAllDaemons(t *testing.T) {
	c := newCluster(t, "a", "b", "c")
	var ks []*testConn
	for i := range 3 {
		k := c.connect(i, fmt.Sprintf("u%d", i), true)
		c.send(k, frame.AppendJoin(nil, fmt.Sprintf("#u%d#%c", i, 'a'+i), "chat"))
		ks = append(ks, k)
		c.Pass(50 * time.Millisecond)
	}
	for s := evs.Unreliable; s <= evs.Safe; s++ {
		for i, k := range ks {
			c.send(k, frame.AppendMulticast(nil, fmt.Sprintf("#u%d#%c", i, 'a'+i), frame.MulticastType(s, false), int16(s), []string{"chat"}, []byte(s.String())))
		}
	}
	c.Pass(100 * time.Millisecond)
	for i, k := range ks {
		views, data := 0, 0
		for _, m := range c.messages(k) {
			if m.Type.Kind() == frame.KindRegular {
				data++
			} else {
				views++
			}
		}
		if views != 3-i || data != 18 {
			t.Errorf("client %d got %d views and %d messages, want %d and 18", i, views, data, 3-i)
		}
	}
}

// A message of the largest size that the header check admits goes whole through many packets.
func TestLargestMessage(t *testing.T) {
	c := newCluster(t, "a", "b")
	k, r := c.connect(0, "s", true), c.connect(1, "r", true)
	c.send(r, frame.AppendJoin(nil, "#r#b", "g"))
	c.Pass(50 * time.Millisecond)
	c.messages(r)
	body := make([]byte, frame.MaxBody-frame.NameSize)
	for i := range body {
		body[i] = byte(i * 7)
	}
	for range 5 {
		c.send(k, frame.AppendMulticast(nil, "#s#a", frame.MulticastType(evs.Safe, false), 1, []string{"g"}, body))
	}
	c.Pass(time.Second)
	got := c.messages(r)
	if len(got) != 5 {
		t.Fatalf("got %d messages, want 5; back-pressure must not lose any", len(got))
	}
	for _, m := range got {
		if string(m.Data) != string(body) {
			t.Error("a message of the largest size came damaged")
		}
	}
}

// Idle halves that can reach each other again become one configuration without traffic (LIVE-4), within a second.
func TestMergeOfIdleHalves(t *testing.T) {
	c := newCluster(t, "a", "b", "c", "d", "e")
	c.side = []int{0, 0, 1, 1, 1}
	c.Pass(2 * time.Second)
	if n := len(c.nodes[0].m.Configuration().Members); n != 2 {
		t.Fatalf("after the cut: %d members, want 2", n)
	}
	c.side = make([]int, 5)
	c.Pass(time.Second)
	for i, n := range c.nodes {
		if k := len(n.m.Configuration().Members); k != 5 {
			t.Errorf("node %d: %d members a second after healing, want 5", i, k)
		}
	}
}

// An orderly leave is seen at once; a crash within the token timeout and the time to agree.
func TestLeaveAndCrash(t *testing.T) {
	c := newCluster(t, "a", "b", "c", "d", "e")
	n := c.nodes[4]
	n.m.Leave(c.Now, &n.fx)
	c.after(4)
	c.Pass(60 * time.Millisecond)
	c.Hosts[4] = nil
	if k := len(c.nodes[0].m.Configuration().Members); k != 4 {
		t.Errorf("60 ms after an orderly leave: %d members, want 4", k)
	}
	c.Hosts[0] = nil
	c.Pass(450 * time.Millisecond)
	if k := len(c.nodes[1].m.Configuration().Members); k != 3 {
		t.Errorf("450 ms after a crash: %d members, want 3", k)
	}
}
