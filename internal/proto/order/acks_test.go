// SPDX-License-Identifier: Apache-2.0

package order

import (
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/ring"
	"evensong/internal/sim/virtual"
)

// Only acknowledgments of this ring count, from members with the right identity.
func TestAcksThatCount(t *testing.T) {
	w := newTeam(t, 1472, 1472, 1472)
	w.Drop = func(_, _ int, s *packet.Send) bool { return s.Kind == packet.KindAck || s.Kind == packet.KindToken }
	w.send(0, evs.Safe, 1, 100)
	w.Pass(time.Millisecond)
	m := w.players[0].m
	id, high := m.conf.ID.New, m.ring.High()
	if m.ring.Stable() >= high || w.players[0].safe > 0 {
		t.Fatal("stable without acknowledgments")
	}
	for _, x := range []struct {
		what string
		from evs.ProcID
		a    packet.Ack
		cut  int // bytes that lack
		drop Drop
	}{
		{"of an earlier ring", m.conf.Members[1], packet.Ack{Ring: evs.RingID{Seq: id.Seq - 1, Rep: id.Rep}, Sender: 1, ARU: high}, 0, DropForeign},
		{"of an earlier life", evs.ProcID{Name: "d1", Inc: 99}, packet.Ack{Ring: id, Sender: 1, ARU: high}, 0, DropImpostor},
		{"in another's name", m.conf.Members[2], packet.Ack{Ring: id, Sender: 1, ARU: high}, 0, DropImpostor},
		{"of no member", m.conf.Members[2], packet.Ack{Ring: id, Sender: 3, ARU: high}, 0, DropImpostor},
		{"of this daemon", m.cfg.Me, packet.Ack{Ring: id, Sender: 0, ARU: high}, 0, DropOwn},
		{"too short", m.conf.Members[1], packet.Ack{Ring: id, Sender: 1, ARU: high}, 1, DropPacket},
		{"of one", m.conf.Members[1], packet.Ack{Ring: id, Sender: 1, ARU: high}, 0, 0},
		{"of one, again", m.conf.Members[1], packet.Ack{Ring: id, Sender: 1, ARU: high}, 0, 0},
		{"of the last", m.conf.Members[2], packet.Ack{Ring: id, Sender: 2, ARU: high}, 0, 0},
	} {
		if w.players[0].safe > 0 {
			t.Fatalf("delivered before the acknowledgment %s", x.what)
		}
		b := packet.AppendAck(make([]byte, packet.HeaderSize), x.a)
		b = b[:len(b)-x.cut]
		packet.NewSealer("team", x.from).Seal(b, packet.KindAck)
		before := m.stats.Drops
		m.Settle()
		m.HandleDatagram(w.Now, virtual.Address(1), b, nil, &w.players[0].fx)
		w.after(0)
		if before[x.drop]++; x.drop == 0 {
			before[0]--
		}
		if m.stats.Drops != before {
			t.Errorf("an acknowledgment %s: drops %v, want %v", x.what, m.stats.Drops, before)
		}
	}
	if w.players[0].safe != 1 {
		t.Error("not delivered although all members have acknowledged it")
	}
}

// A daemon that has lost the ring accepts no further acknowledgments. The others deliver by its last report.
func TestAcksAfterTheRing(t *testing.T) {
	w := newTeam(t, 1472, 1472, 1472)
	w.Drop = func(_, _ int, s *packet.Send) bool { return s.Kind == packet.KindAck || s.Kind == packet.KindToken }
	w.send(0, evs.Safe, 1, 100)
	w.Pass(time.Millisecond)
	m := w.players[0].m
	id, high := m.conf.ID.New, m.ring.High()
	for m.ring.Phase() != ring.Lost {
		w.Pass(time.Millisecond)
	}
	for i := 1; i < 3; i++ {
		b := packet.AppendAck(make([]byte, packet.HeaderSize), packet.Ack{Ring: id, Sender: uint16(i), ARU: high, Stable: high})
		packet.NewSealer("team", m.conf.Members[i]).Seal(b, packet.KindAck)
		m.Settle()
		m.HandleDatagram(w.Now, virtual.Address(i), b, nil, &w.players[0].fx)
		w.after(0)
	}
	if m.ring.Stable() >= high || w.players[0].safe > 0 {
		t.Error("an acknowledgment counts after the ring is lost")
	}
}
