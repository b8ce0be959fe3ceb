// SPDX-License-Identifier: Apache-2.0

package path

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

var ringID = evs.RingID{Seq: 5, Rep: 100}

// machine returns member 0 of four, with a group address of all and larger packets to try. The ring tests show its
// behavior on a network.
func machine() *Machine {
	g := &Group{Addr: netip.MustParseAddrPort("239.1.2.3:4803")}
	for i := range 4 {
		g.Members = append(g.Members, netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}), 4803))
	}
	cfg := Config{Group: g, PacketBytes: 1000, Larger: 5000, TokenTimeout: 250 * time.Millisecond}
	return New(cfg, ringID, 0, g.Members, g.Members[1:], packet.NewSealer("test", evs.ProcID{Name: "a", Inc: 1}), 0)
}

// Answers count if they come from members with a question, and belong to a question of this ring since the last
// restart.
func TestAnswers(t *testing.T) {
	for kind, restart := range map[packet.Kind]func(m *Machine){
		packet.KindReach: func(m *Machine) { m.restart(0, 0, &m.group.questions, m.inGroup) },
		packet.KindSize:  func(m *Machine) { m.askLarger(0, false) },
	} {
		m, fx := machine(), Effects{}
		m.Visit(0, true, minLoad, &fx)
		q := &m.group.questions
		lacking := func() (n int) {
			for _, w := range q.wanted {
				if w {
					n++
				}
			}
			return n
		}
		if kind == packet.KindSize {
			q = &m.larger.questions
		}
		if q.number != 1 || lacking() != 3 {
			t.Fatalf("%v: after the first visit: question %d, %d lack", kind, q.number, lacking())
		}
		fx = Effects{}
		answer := func(from, asker uint16, number uint32) int {
			before := lacking()
			m.HandleQuestion(kind, packet.Question{Ring: ringID, Sender: from, Asker: asker, Number: number}, &fx)
			return before - lacking()
		}
		for _, x := range []struct {
			what        string
			from, asker uint16
			number      uint32
			counts      int
		}{
			{"an answer", 1, 0, 1, 1},
			{"the same again", 1, 0, 1, 0},
			{"one to a question that was not asked", 2, 0, 2, 0},
			{"one to another member", 2, 1, 1, 0},
			{"one of this member", 0, 0, 1, 0},
			{"one of no member", 4, 0, 1, 0},
			{"the second", 3, 0, 1, 1},
		} {
			if got := answer(x.from, x.asker, x.number); got != x.counts {
				t.Errorf("%v: %s counts %d times, want %d", kind, x.what, got, x.counts)
			}
		}
		if len(fx.Sends) > 0 {
			t.Errorf("%v: %d answers to answers", kind, len(fx.Sends))
		}
		restart(m)
		if answer(2, 0, 1) != 0 || lacking() != 3 {
			t.Errorf("%v: an answer from before the restart counts", kind)
		}
	}
}

// A member answers a question to the asker alone.
func TestAnswerGoesToTheAsker(t *testing.T) {
	m, fx := machine(), Effects{}
	m.HandleQuestion(packet.KindReach, packet.Question{Ring: ringID, Sender: 1, Asker: 1, Number: 7}, &fx)
	if len(fx.Sends) != 1 || fx.Sends[0].Ring || !slices.Equal(fx.Sends[0].To, m.addrs[1:2]) {
		t.Fatalf("answers: %+v", fx.Sends)
	}
	_, body, err := packet.Open(packet.ClusterID("test"), fx.Sends[0].Bytes)
	if err != nil {
		t.Fatal(err)
	}
	if p, err := packet.ParseQuestion(packet.KindReach, body); err != nil || p != (packet.Question{Ring: ringID, Sender: 0, Asker: 1, Number: 7}) {
		t.Errorf("answer %+v, %v", p, err)
	}
}

// Packets become longer, and go to the group address, at the visit that follows the last answer. Retransmissions
// restore the safe values.
func TestVisits(t *testing.T) {
	m := machine()
	state := func() string { return fmt.Sprint(m.PacketBytes(false), m.PacketBytes(true), m.ToGroup()) }
	visit := func(now time.Duration) {
		var fx Effects
		m.Visit(now, true, minLoad, &fx)
		for _, s := range fx.Sends {
			q, err := packet.ParseQuestion(s.Kind, s.Bytes[packet.HeaderSize:])
			if err != nil {
				t.Fatal(err)
			}
			for i := range m.n {
				q.Sender = uint16(i)
				m.HandleQuestion(s.Kind, q, &fx)
			}
		}
		if err := m.CheckInvariants(); err != nil {
			t.Fatal(err)
		}
	}
	for i, want := range []string{"1000 1000 false", "1000 1000 true", "5000 1000 true"} {
		if visit(time.Duration(i)); state() != want {
			t.Errorf("visit %d: %s, want %s", i, state(), want)
		}
	}
	m.Retransmitted(5000, true)
	if visit(3); state() != "1000 1000 true" {
		t.Errorf("after a larger packet was lost twice: %s", state())
	}
	if visit(time.Hour); state() != "1000 1000 false" {
		t.Errorf("when the group address is in doubt: %s", state())
	}
}
