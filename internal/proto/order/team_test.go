// SPDX-License-Identifier: Apache-2.0

package order

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"evensong/internal/proto/buf"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/membership"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/ring"
	"evensong/internal/proto/seq"
	"evensong/internal/sim/virtual"
)

// team is a few machines on a network without faults.
type team struct {
	virtual.Network
	t       *testing.T
	players []*player
	sent    func(from int, sends []packet.Send) // sees the sends of each input; may be nil
	handled func(p *player)                     // sees the events of each input; may be nil
}

type player struct {
	w    *team
	i    int
	m    *Machine
	fx   Effects
	logs []string
	got  int // messages
	safe int // Safe ones among them
}

// newTeam starts machines with these datagram lengths, and waits until they have one ring.
func newTeam(t *testing.T, packetBytes ...int) *team {
	t.Helper()
	return newTeamApart(t, 0, packetBytes...)
}

// newTeamApart is newTeam with an additional delay of each datagram.
func newTeamApart(t *testing.T, delay time.Duration, packetBytes ...int) *team {
	t.Helper()
	return newTeamWith(t, len(packetBytes), delay, func(i int, c *Config) { c.Ring.PacketBytes = packetBytes[i] })
}

// newTeamWith starts n machines with edited configurations, and waits until they have one ring.
func newTeamWith(t *testing.T, n int, delay time.Duration, edit func(i int, c *Config)) *team {
	t.Helper()
	w := startTeam(t, n, delay, edit)
	w.Pass(time.Second + 140*delay)
	for i := range w.players {
		w.want(i, n)
	}
	return w
}

// startTeam starts n machines with edited configurations.
func startTeam(t *testing.T, n int, delay time.Duration, edit func(i int, c *Config)) *team {
	t.Helper()
	w := &team{Network: virtual.NewNetwork(1, n), t: t}
	w.Delay += delay
	var peers []netip.AddrPort
	for i := range n {
		peers = append(peers, virtual.Address(i))
	}
	for i := range n {
		cfg := Config{
			Me: evs.ProcID{Rank: uint16(i), Name: fmt.Sprintf("d%d", i), Inc: evs.Incarnation(100 + i)}, Cluster: "team",
			Ring:       ring.Config{WholeVisit: 1},
			Membership: membership.Config{Peers: peers, Accelerated: true},
		}
		edit(i, &cfg)
		m, err := New(cfg, rand.New(rand.NewPCG(1, uint64(i))), 0)
		if err != nil {
			t.Fatal(err)
		}
		p := &player{w: w, i: i, m: m}
		w.players, w.Hosts[i] = append(w.players, p), p
		m.Start(0, &p.fx)
		w.after(i)
	}
	return w
}

func (w *team) want(i, members int) {
	w.t.Helper()
	if n := len(w.players[i].m.Configuration().Members); n != members {
		w.t.Fatalf("daemon %d: %d members after %v, want %d", i, n, w.Now, members)
	}
}

func (w *team) after(i int) {
	p := w.players[i]
	if w.sent != nil {
		w.sent(i, p.fx.Sends)
	}
	w.Send(i, p.fx.Sends)
	for _, e := range p.fx.Events {
		if e.Kind == Deliver {
			p.got++
			if e.Message.Service == evs.Safe {
				p.safe++
			}
		} else if e.Conf.ID.Kind == evs.Regular {
			p.m.Open()
		}
	}
	if w.handled != nil {
		w.handled(p)
	}
	for _, n := range p.fx.Notes {
		p.logs = append(p.logs, n.Text)
	}
	p.fx = Effects{Sends: p.fx.Sends[:0], Events: p.fx.Events[:0]}
	if err := p.m.CheckInvariants(); err != nil {
		w.t.Fatalf("daemon %d: %v", i, err)
	}
	if p.m.Deliver(&p.fx) {
		w.after(i)
	}
}

func (p *player) Deadline() time.Duration { return p.m.Deadline() }

func (p *player) Advance() {
	p.m.Settle()
	p.m.Advance(p.w.Now, &p.fx)
	p.w.after(p.i)
}

func (p *player) Receive(from int, b []byte) {
	p.m.Settle()
	room := (&buf.Pool{Overwrite: true}).Get(len(b))
	room.Bytes = append(room.Bytes, b...)
	p.m.HandleDatagram(p.w.Now, virtual.Address(from), room.Bytes, room, &p.fx)
	room.Release()
	p.w.after(p.i)
}

func (w *team) submit(i, messages, size int) { w.send(i, evs.Agreed, messages, size) }

func (w *team) send(i int, service evs.Service, messages, size int) {
	p := w.players[i]
	p.m.Settle()
	for range messages {
		h, buf := p.m.Begin(1, service)
		p.m.End(h, append(buf, make([]byte, size)...))
	}
	p.m.Kick(w.Now, &p.fx)
	w.after(i)
}

// Consecutive packets of a visit have equal lengths, except the last, for all message sizes, so that the system can
// send them as one. A retransmitted packet has its old length.
func TestPacketsOfAVisitAreEquallyLong(t *testing.T) {
	for _, sizes := range [][]int{{100}, {1377}, {1381}, {8223}, {64826}, {40, 700, 1300, 9, 5000, 333}} {
		w := newTeam(t, 1472, 1472, 1472)
		type place struct {
			ring evs.RingID
			seq  seq.Num
		}
		first := map[place][]byte{}
		filled, again, longest := 0, 0, 0
		w.sent = func(from int, sends []packet.Send) {
			run := 0 // packets in a row
			for i, s := range sends {
				if s.Kind != packet.KindData {
					run = 0
					continue
				}
				_, body, err := packet.Open(packet.ClusterID("team"), append([]byte(nil), s.Bytes...))
				if err != nil {
					t.Fatal(err)
				}
				var d packet.Data
				if err := packet.ParseData(body, &d); err != nil {
					t.Fatal(err)
				}
				at := place{d.Ring, d.Seq}
				if d.Flags&packet.FlagRetransmit != 0 {
					d.Flags &^= packet.FlagRetransmit
					b := append([]byte(nil), s.Bytes...)
					packet.PutDataHeader(b, &d)
					if !bytes.Equal(b[packet.HeaderSize:], first[at]) {
						t.Fatalf("sizes %v: position %d was sent again as something else", sizes, d.Seq)
					}
					again++
					continue
				}
				first[at] = body
				if d.Filler > 0 {
					filled++
				}
				if run++; run > 1 && len(s.Bytes) > len(sends[i-1].Bytes) {
					t.Errorf("sizes %v: a packet of %d bytes is followed by one of %d", sizes, len(sends[i-1].Bytes), len(s.Bytes))
				}
				if run > 2 && len(sends[i-1].Bytes) != len(sends[i-2].Bytes) {
					t.Errorf("sizes %v: a packet of %d bytes in the middle follows one of %d", sizes, len(sends[i-1].Bytes), len(sends[i-2].Bytes))
				}
				longest = max(longest, run)
			}
		}
		w.submit(0, 1, 10)
		w.Pass(time.Second)
		if filled > 0 {
			t.Errorf("sizes %v: a packet alone has a filler", sizes)
		}
		before, lost := w.players[2].got, 0
		w.Drop = func(_, to int, s *packet.Send) bool {
			if s.Kind == packet.KindData && to == 2 {
				lost++
				return lost%7 == 0
			}
			return false
		}
		messages := 0
		for n := 0; n < 2<<20; messages++ {
			size := sizes[messages%len(sizes)]
			p, buf := w.players[0].m.Begin(1, evs.Agreed)
			w.players[0].m.End(p, append(buf, make([]byte, size)...))
			n += size
		}
		w.submit(0, 0, 0)
		w.Pass(5 * time.Second)
		if got := w.players[2].got - before; got != messages || again == 0 || longest < 15 {
			t.Errorf("sizes %v: %d of %d messages, %d packets sent again, at most %d in a row", sizes, got, messages, again, longest)
		}
		// If equally many messages fit into each packet, all have the same room left, and need no filler.
		if (filled == 0) != (len(sizes) == 1 && sizes[0] < 1380) {
			t.Errorf("sizes %v: %d packets have a filler", sizes, filled)
		}
	}
}

// A lone sender gets its Agreed messages back in the input that sends them. For this it keeps the token. The token
// leaves at once for a Safe message of this sender, and does not delay that of another daemon.
func TestLoneSenderIsNotInTheWayOfSafe(t *testing.T) {
	w := newTeam(t, 1472, 1472, 1472)
	me, other := w.players[1], w.players[2]
	const rotation = 150 * time.Microsecond
	w.submit(1, 1, 100)
	w.Pass(20 * time.Millisecond)
	for range 3 {
		got := me.got
		if w.submit(1, 1, 100); me.got != got+1 {
			t.Fatalf("the sender has %d of %d Agreed messages, want its own at once", me.got, got+1)
		}
		w.Pass(10 * time.Microsecond)
	}
	got := me.got
	w.send(1, evs.Safe, 1, 100)
	if w.Pass(3*rotation + 50*time.Microsecond); me.got != got+1 {
		t.Errorf("three rotations after the sender's Safe message it is not delivered")
	}
	w.Pass(20 * time.Millisecond)
	w.submit(1, 1, 100) // the token stays here
	safe := other.safe
	w.send(2, evs.Safe, 1, 100)
	for range 8 { // a hurry, two hops, and four rotations
		w.submit(1, 1, 100)
		w.Pass(100 * time.Microsecond)
	}
	if other.safe != safe+1 {
		t.Errorf("another daemon's Safe message waits while one sends one message after the other")
	}
}

// LIVE-7: recovery ends for any number of packets. Daemon 1 has small datagrams. It must send the large packets of
// daemon 0, which has failed, to daemon 2, which lacks them. That takes many times more packets than any window.
func TestRecoveryOfMorePacketsThanTheStoreHolds(t *testing.T) {
	w := newTeam(t, 65000, 512, 512)
	w.Drop = func(_, to int, s *packet.Send) bool { return to == 2 && s.Kind == packet.KindData }
	w.submit(0, 300, 60000)
	for i := 0; w.players[1].got < 300; i++ {
		if w.Pass(time.Millisecond); i == 200 {
			t.Fatalf("daemon 1 has %d of 300 messages", w.players[1].got)
		}
	}
	w.Hosts[0], w.Drop = nil, nil
	w.Pass(9 * time.Second)
	w.want(1, 2)
	w.want(2, 2)
	if got := w.players[2].got; got != 300 {
		t.Errorf("daemon 2 got %d of 300 messages, want all: daemon 1 has them (EVS-10)", got)
	}
}

// EVS-7: a daemon that was never in this ring claims it in a Commit token. Its entry does not belong to the
// transitional set, and causes no panic.
func TestEntryOfAStranger(t *testing.T) {
	m := old(t)
	m.cfg.Ring = m.cfg.Ring.WithDefaults()
	c := &packet.Commit{Ring: evs.RingID{Seq: 9, Rep: 1}, Entries: []packet.CommitEntry{
		{ID: evs.ProcID{Name: "0", Inc: 77}, OldRing: m.conf.ID.New, OldStable: 99, Obligation: obligation(2)},
		{ID: m.conf.Members[0], OldRing: m.conf.ID.New},
		{ID: m.conf.Members[1], OldRing: m.conf.ID.New},
	}}
	m.recover(0, &membership.Step{Commit: c, Me: 1, Addrs: make([]netip.AddrPort, 3)}, &Effects{})
	if a := m.next; fmt.Sprint(a.together) != "[1 2]" || a.stable != 0 || a.owed.Has(2) {
		t.Errorf("transitional set %v, stable line %d, owed %v; want [1 2], 0, and 0 and 1", a.together, a.stable, a.owed)
	}
}

// A piece of four bytes that claims to begin the longest message takes no such memory: 255 of each sender may do so.
func TestClaimedLengthIsNotAllocated(t *testing.T) {
	m := old(t)
	first := packet.Piece{Service: evs.Agreed, First: true, Stream: 1, Bytes: binary.LittleEndian.AppendUint32(nil, packet.MaxMessage)}
	if _, _, ok := m.cursor.join(1, &first, &Effects{}); !ok {
		t.Fatal("the longest message was refused")
	}
	if n := cap(m.cursor.parts[partKey(1, 1)].buf.Bytes); n > buf.MaxPooled {
		t.Errorf("%d bytes allocated, want at most %d", n, buf.MaxPooled)
	}
	rest := packet.Piece{Service: evs.Agreed, Stream: 1, Bytes: make([]byte, packet.MaxPiece)}
	for range packet.MaxMessage / packet.MaxPiece {
		m.cursor.join(1, &rest, &Effects{})
	}
	rest.Last, rest.Bytes = true, make([]byte, packet.MaxMessage%packet.MaxPiece)
	if whole, _, ok := m.cursor.join(1, &rest, &Effects{}); !ok || len(whole) != packet.MaxMessage {
		t.Errorf("the longest message came as %d bytes, %v", len(whole), ok)
	}
}
