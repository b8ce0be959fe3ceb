// SPDX-License-Identifier: Apache-2.0

package order

import (
	"net/netip"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/path"
	"evensong/internal/sim/virtual"
	"evensong/internal/testing/testmutant"
)

func TestMutantsMatch(t *testing.T) { testmutant.Match(t) }

func TestMutants(t *testing.T) { testmutant.Run(t, "TestRepeaters") }

func groupOf(members ...int) *path.Group {
	g := &path.Group{Addr: netip.MustParseAddrPort("239.1.2.3:4803")}
	for _, i := range members {
		g.Members = append(g.Members, virtual.Address(i))
	}
	return g
}

// newSegments starts daemons 0 and 1 in one segment, and 2 to 5 in another. edit may be nil.
func newSegments(t *testing.T, edit func(i int, c *Config)) *team {
	t.Helper()
	return newTeamWith(t, 6, time.Millisecond, func(i int, c *Config) {
		c.Ring.Group = groupOf(2, 3, 4, 5)
		if i < 2 {
			c.Ring.Group = groupOf(0, 1)
		}
		if edit != nil {
			edit(i, c)
		}
	})
}

// traffic counts the data packets of a burst. copies has the receivers of the new ones.
type traffic struct{ fresh, copies, repeated, retransmitted int }

// burst lets a daemon send for a second, and requires that all daemons deliver its messages in the same ring.
func (w *team) burst(sender int) (n traffic) {
	w.t.Helper()
	w.sent = func(_ int, sends []packet.Send) {
		for _, s := range sends {
			switch {
			case s.Kind != packet.KindData:
			case packet.DataFlags(s.Bytes)&packet.FlagRetransmit != 0:
				n.retransmitted++
				if len(s.To) != len(w.players)-1 {
					w.t.Fatalf("LIVE-10: a retransmission goes only to %v", s.To)
				}
			case s.Repeated:
				n.repeated++
			default:
				n.fresh++
				n.copies += len(s.To)
			}
		}
	}
	ring, want := w.players[0].m.conf.ID, w.players[0].got+300
	for range 10 {
		w.send(sender, evs.Safe, 30, 1000)
		w.Pass(100 * time.Millisecond)
	}
	w.Pass(time.Second)
	w.sent = nil
	for i, p := range w.players {
		if p.got != want || p.m.conf.ID != ring {
			w.t.Fatalf("LIVE-10: daemon %d has %d messages in %v, want %d in %v", i, p.got, p.m.conf.ID, want, ring)
		}
	}
	return n
}

// wantCopies requires so many copies and repetitions of each packet of a burst, and no retransmission.
func (w *team) wantCopies(sender, copies, repeats int) {
	w.t.Helper()
	n := w.burst(sender)
	if want := (traffic{n.fresh, copies * n.fresh, repeats * n.fresh, 0}); n != want {
		w.t.Fatalf("LIVE-10: daemon %d causes %+v, want %+v", sender, n, want)
	}
}

func TestRepeaters(t *testing.T) {
	regular := func(_ int, c *Config) { c.Membership.Accelerated = false }
	overlap := func(i int, c *Config) {
		c.Ring.Group = map[int]*path.Group{1: groupOf(2, 3), 3: groupOf(4, 5)}[i]
	}
	for _, x := range []struct {
		name                    string
		edit                    func(i int, c *Config)
		sender, copies, repeats int
	}{
		{"to four", nil, 1, 2, 1},
		{"to two", nil, 4, 4, 1},
		{"from a repeater", nil, 0, 2, 1},
		{"larger packets", func(_ int, c *Config) { c.Ring.Larger = 8000 }, 1, 2, 1},
		{"shorter packets", func(i int, c *Config) { c.Ring.PacketBytes = 1400 - 100*i }, 1, 2, 1},
		{"overlapping segments", overlap, 0, 2, 2},
		{"regular ring", regular, 1, 5, 0},
	} {
		t.Run(x.name, func(t *testing.T) { newSegments(t, x.edit).wantCopies(x.sender, x.copies, x.repeats) })
	}
	t.Run("no second repetition", func(t *testing.T) {
		w := newSegments(t, overlap)
		w.Drop = func(from, to int, s *packet.Send) bool { return from == 0 && to == 3 && s.Kind == packet.KindData }
		if n := w.burst(0); n.repeated != n.fresh {
			t.Errorf("LIVE-10: %+v, want only the repetitions of daemon 1", n)
		}
	})
}

// Unless an operator has chosen the variant at its representative, a ring is accelerated.
func TestAutoVariant(t *testing.T) {
	for _, isAuto := range []bool{false, true} {
		w := newTeamWith(t, 3, 0, func(i int, c *Config) {
			c.Membership.Accelerated, c.Membership.AutoVariant = false, isAuto && i == 0
		})
		for i, p := range w.players {
			if got := p.m.ring.Status().Accelerated; got != isAuto {
				t.Errorf("with AutoVariant %v, the ring of daemon %d is accelerated: %v", isAuto, i, got)
			}
		}
	}
}

// The senders use direct copies while the repeater's multicast misses a member, even if withdrawals are lost.
func TestRepeaterLosesMulticast(t *testing.T) {
	for _, carries := range []int{0, 100} {
		w := newSegments(t, nil)
		offers := 0
		w.Drop = func(from, to int, s *packet.Send) bool {
			if s.Kind == packet.KindOffer {
				offers++
				return offers <= 4
			}
			return from >= 2 && to == 4 && s.Ring && len(s.Bytes) > carries
		}
		w.burst(1)
		w.wantCopies(1, 5, 0)
		w.Drop = nil
		w.Pass(5 * time.Second)
		w.wantCopies(1, 2, 1)
	}
}

// Loss between the segments must not multiply the copies on that link.
func TestRepeaterOutlastsLoss(t *testing.T) {
	w := newSegments(t, nil)
	w.Drop = func(from, to int, s *packet.Send) bool {
		return (from < 2) != (to < 2) && s.Kind == packet.KindData && w.Rand.IntN(10) == 0
	}
	for range 3 {
		w.burst(2)
		if n := w.burst(1); n.copies != 2*n.fresh {
			t.Fatalf("LIVE-10: %+v, want 2 copies of each new packet", n)
		}
	}
}

// A repeater stops with packets that no other member of its segment has. The next member takes its place.
func TestRepeaterStops(t *testing.T) {
	w := newSegments(t, nil)
	w.handled = func(p *player) {
		if p.i == 2 && p.got >= 5 {
			w.Hosts[2] = nil
		}
		for _, e := range p.fx.Events {
			if e.Kind == Configured && len(e.Conf.Members) != 5 {
				t.Errorf("daemon %d installs %v, want all healthy daemons", p.i, e.Conf.Members)
			}
		}
	}
	w.submit(1, 200, 1000)
	w.Pass(5 * time.Second)
	w.handled = nil
	copies := 0
	w.sent = func(from int, sends []packet.Send) {
		for _, s := range sends {
			if from == 1 && s.Kind == packet.KindData {
				copies += len(s.To)
			}
		}
	}
	w.submit(1, 1, 1000)
	w.Pass(time.Second)
	for _, i := range []int{0, 1, 3, 4, 5} {
		w.want(i, 5)
		if got := w.players[i].got; got != 201 || copies != 2 {
			t.Errorf("daemon %d has %d of 201 messages; the last one took %d copies, want 2", i, got, copies)
		}
	}
}

// offer hands daemon 1 the body of an offer from a daemon.
func (w *team) offer(from int, body []byte) {
	b := append(make([]byte, packet.HeaderSize), body...)
	packet.NewSealer("team", w.players[from].m.cfg.Me).Seal(b, packet.KindOffer)
	w.players[1].Receive(from, b)
}

// Withdrawals that are outdated, of another ring, or in the name of another member change nothing.
func TestRefusedOffers(t *testing.T) {
	w := newSegments(t, nil)
	id := w.players[1].m.conf.ID.New
	w.offer(2, packet.AppendQuestion(nil, packet.Question{Ring: id, Sender: 2, Asker: 2, Number: 1}))
	w.offer(2, packet.AppendQuestion(nil, packet.Question{Sender: 2, Asker: 2, Number: 99}))
	w.offer(3, packet.AppendQuestion(nil, packet.Question{Ring: id, Sender: 2, Asker: 2, Number: 99}))
	w.wantCopies(1, 2, 1)
}

// No offer costs a message or a configuration, even if its sender repeats nothing.
func FuzzOffers(f *testing.F) {
	f.Add(uint16(3), uint32(9), uint16(600), []byte{0xff, 0xff})
	f.Add(uint16(3), uint32(9), uint16(1), []byte{1})
	f.Add(uint16(1), uint32(1), uint16(0), []byte{})
	f.Fuzz(func(t *testing.T, asker uint16, number uint32, bytes uint16, members []byte) {
		w := newSegments(t, nil)
		q := packet.Question{Ring: w.players[1].m.conf.ID.New, Sender: 3, Asker: asker, Number: number}
		w.offer(3, packet.AppendOffer(nil, packet.Offer{Question: q, Bytes: bytes, Members: members}))
		w.burst(1)
	})
}
