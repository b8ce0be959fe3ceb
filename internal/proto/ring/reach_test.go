// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/path"
	"evensong/internal/sim/virtual"
)

// everybody returns a group address of some members.
func everybody(members ...int) *path.Group {
	g := &path.Group{Addr: netip.MustParseAddrPort("239.1.2.3:4803")}
	for _, i := range members {
		g.Members = append(g.Members, virtual.Address(i))
	}
	return g
}

func grouped(t *testing.T, n int) *net {
	var all []int
	for i := range n {
		all = append(all, i)
	}
	return newNet(t, 1, n, Config{Group: everybody(all...)}, true)
}

// deafen keeps the group address from reaching member i.
func (w *net) deafen(i int) {
	for _, m := range w.members {
		m.deaf[i] = true
	}
}

// talk lets every member send some packets every two milliseconds, and returns how many.
func (w *net) talk(d time.Duration) int {
	total := 0
	for end := w.Now + d; w.Now < end; {
		for i := range w.members {
			w.submit(i, 3)
			total += 3
		}
		w.Pass(2 * time.Millisecond)
	}
	return total
}

// chat is talk with breaks, for tests in which time matters and not the load.
func (w *net) chat(d time.Duration) int {
	total := 0
	for end := w.Now + d; w.Now < end; {
		total += w.talk(4 * time.Millisecond)
		w.Pass(16 * time.Millisecond)
	}
	return total
}

// data returns how many datagrams with data a member sends meanwhile, to single members and to the group address.
func (w *net) data(i int, f func()) (each, group int) {
	before := w.members[i].sent[packet.KindData]
	f()
	after := w.members[i].sent[packet.KindData]
	return after[0] - before[0], after[1] - before[1]
}

// If the group address reaches all daemons, each member asks once. All later data goes there.
func TestReachAll(t *testing.T) {
	for _, n := range []int{3, 4, 5, 8, 32} {
		w := grouped(t, n)
		w.start()
		total := w.talk(20 * time.Millisecond)
		var more int
		each, group := w.data(1, func() { more = w.talk(20 * time.Millisecond) })
		w.Pass(time.Second)
		w.wantAll(total + more)
		if each != 0 || group == 0 {
			t.Errorf("%d members: %d packets to each, %d to the group address", n, each, group)
		}
		for i, m := range w.members {
			if got := m.sent[packet.KindReach]; got != [2]int{n - 1, 1} {
				t.Errorf("member %d of %d: %d answers and %d questions", i, n, got[0], got[1])
			}
			if !slices.Equal(m.said, []path.Reach{path.ReachAll}) {
				t.Errorf("member %d of %d says %v", i, n, m.said)
			}
			if g := m.m.Status().Group; g.Reach != path.ReachAll || len(g.Missing) > 0 || g.Addr.Port() != 4803 {
				t.Errorf("member %d of %d: %+v", i, n, g)
			}
		}
	}
}

// If the group address never reaches one member, no data goes there, none is lost, and operators learn the name. One
// missing answer is enough.
func TestReachLacksOne(t *testing.T) {
	w := grouped(t, 4)
	w.deafen(2) // not from itself either, but that is nobody
	w.start()
	total := w.chat(8 * time.Second)
	w.Pass(time.Second)
	w.wantAll(total)
	for i, m := range w.members {
		d := m.sent[packet.KindData]
		if i == 2 { // its own way is open
			if d[1] == 0 || !slices.Equal(m.said, []path.Reach{path.ReachAll}) {
				t.Errorf("member 2 reaches all: %v, says %v", d, m.said)
			}
			continue
		}
		if d[1] != 0 {
			t.Errorf("member %d sent %d packets to a group address that does not reach member 2", i, d[1])
		}
		if !slices.Equal(m.said, []path.Reach{path.ReachLacks}) {
			t.Errorf("member %d says %v", i, m.said)
		}
		if g := m.m.Status().Group; g.Reach != path.ReachLacks || !slices.Equal(g.Missing, []int{2}) {
			t.Errorf("member %d: %+v", i, g)
		}
		if q := m.sent[packet.KindReach][1]; q < 5 || q > 15 {
			t.Errorf("member %d asked %d times in 9 s", i, q)
		}
	}
	// After the repair of the network, the next question succeeds, and operators learn it.
	for _, m := range w.members {
		clear(m.deaf)
	}
	w.Pass(11 * time.Second)
	for i, m := range w.members {
		if g := m.m.Status().Group; g.Reach != path.ReachAll || m.said[len(m.said)-1] != path.ReachAll {
			t.Errorf("member %d, when the network is mended: %+v, says %v", i, g, m.said)
		}
	}
}

// A group address that stops working ends no ring. The packets arrive after some rotations, and each member gets
// copies.
func TestReachBreaks(t *testing.T) {
	for n := 3; n <= 8; n++ {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			w := grouped(t, n)
			w.start()
			total := w.talk(20 * time.Millisecond)
			w.Pass(3 * time.Second) // the group address is in use for long enough to be doubted
			total += w.talk(20 * time.Millisecond)
			w.deafen(1)
			total += w.talk(200 * time.Millisecond)
			var more int
			for i := range w.members {
				if _, group := w.data(i, func() { more += w.talk(50 * time.Millisecond) }); group != 0 && i != 1 {
					t.Errorf("member %d still sends %d packets to the group address", i, group)
				}
			}
			total += more
			w.Pass(10 * time.Second)
			w.wantAll(total)
			for i, m := range w.members {
				want := []path.Reach{path.ReachAll, path.ReachLacks}
				if i == 1 {
					want = want[:1]
				}
				if !slices.Equal(m.said, want) {
					t.Errorf("member %d says %v, want %v", i, m.said, want)
				}
			}
		})
	}
}

// A doubt must wait when the group address has just come into use. If it breaks then, nothing is lost.
func TestReachBreaksAtOnce(t *testing.T) {
	w := grouped(t, 5)
	w.start()
	total := w.talk(10 * time.Millisecond)
	w.deafen(4)
	total += w.chat(3 * time.Second)
	w.Pass(3 * time.Second)
	w.wantAll(total)
	for i, m := range w.members[:4] {
		if g := m.m.Status().Group; g.Reach == path.ReachAll {
			t.Errorf("member %d: %+v", i, g)
		}
	}
}

// On a lossy network, a member soon returns to the group address, and asks rarely.
func TestReachLoss(t *testing.T) {
	w := grouped(t, 4)
	w.Loss = 0.05
	w.start()
	total := w.chat(time.Second)
	var more int
	each, group := w.data(0, func() { more = w.chat(10 * time.Second) })
	w.Loss = 0
	w.Pass(3 * time.Second)
	w.wantAll(total + more)
	if each > group/2 {
		t.Errorf("%d packets to the group address, %d datagrams to single members", group, each)
	}
	for i, m := range w.members {
		if q := m.sent[packet.KindReach][1]; q > 40 {
			t.Errorf("member %d asked %d times in 11 s", i, q)
		}
		if !slices.Equal(m.said, []path.Reach{path.ReachAll}) {
			t.Errorf("member %d says %v", i, m.said)
		}
	}
}

// Without a group address, or with one for fewer than two others, members ask nothing.
func TestReachNone(t *testing.T) {
	for name, g := range map[string]*path.Group{"none": nil, "of others": everybody(9, 10, 11), "of one other": everybody(0, 1)} {
		w := newNet(t, 1, 4, Config{Group: g}, true)
		w.start()
		total := w.talk(20 * time.Millisecond)
		w.Pass(time.Second)
		w.wantAll(total)
		for i, m := range w.members {
			if name == "of one other" && i > 1 { // for these it is of two
				continue
			}
			if m.sent[packet.KindReach][1] != 0 || m.sent[packet.KindData][1] != 0 || m.m.Status().Group.Reach != path.ReachNone || len(m.said) > 0 {
				t.Errorf("%s: member %d sent %v, %+v", name, i, m.sent, m.m.Status().Group)
			}
		}
	}
}

// If the group address is for some members only, only these must answer.
func TestReachSegment(t *testing.T) {
	w := newNet(t, 1, 6, Config{Group: everybody(0, 1, 2, 3)}, true)
	w.deafen(4)
	w.deafen(5)
	w.start()
	w.Pass(20 * time.Millisecond)
	if g := w.members[0].m.Status().Group; g.Reach != path.ReachAll {
		t.Errorf("a group address of four of six: %+v", g)
	}
}

// A member answers questions until it gives the ring up, also if it has no group address itself.
func TestLostRingAnswersNothing(t *testing.T) {
	m := newNet(t, 1, 3, Config{}, true).members[2].m
	for _, want := range []int{1, 0} {
		var fx Effects
		if m.HandleQuestion(packet.KindReach, packet.Question{Ring: m.id, Sender: 1, Asker: 1, Number: 7}, &fx); len(fx.Sends) != want {
			t.Errorf("%v: %d answers, want %d", m.Phase(), len(fx.Sends), want)
		}
		m.GiveUp()
	}
}

// All packets of a visit take the same path, even if the last answer comes while a lone sender keeps the token.
func TestReachWithinVisit(t *testing.T) {
	w := grouped(t, 3)
	m := w.members[0]
	m.deaf[2] = true
	w.start()
	w.Pass(20 * time.Millisecond)
	for range 40 {
		if m.m.rest.held && m.m.visit.originated > 0 {
			break
		}
		w.submit(0, 1)
		w.Pass(200 * time.Microsecond)
	}
	if !m.m.rest.held || m.m.visit.originated == 0 || len(m.m.Status().Group.Missing) != 1 {
		t.Fatalf("held %v with %d packets of this visit, %d lack", m.m.rest.held, m.m.visit.originated, len(m.m.Status().Group.Missing))
	}
	for number := range uint32(10) {
		m.m.HandleQuestion(packet.KindReach, packet.Question{Ring: m.m.id, Sender: 2, Asker: 0, Number: number}, &m.fx)
	}
	if _, group := w.data(0, func() { w.submit(0, 1) }); group != 0 {
		t.Error("a visit changes its way")
	}
	clear(m.deaf)
	w.Pass(20 * time.Millisecond)
	if each, group := w.data(0, func() { w.submit(0, 1); w.Pass(20 * time.Millisecond) }); each != 0 || group != 1 {
		t.Errorf("the next visit sends %d packets to each and %d to the group address", each, group)
	}
}

// Neither the group address nor questions about it allocate memory after a warm-up.
func TestReachAllocatesNothing(t *testing.T) {
	procs := []evs.ProcID{{Name: "a", Inc: 1}, {Name: "b", Inc: 2}, {Name: "c", Inc: 3}}
	pool := NewPool(nil)
	m := New(Config{Group: everybody(0, 1, 2)}.WithDefaults(), evs.RingID{Seq: 1, Rep: 1}, procs, everybody(0, 1, 2).Members, 0, true, packet.NewSealer("t", procs[0]), pool, 0)
	m.Operational()
	m.Start(0)
	src, fx, now := script{waiting: 30}, Effects{}, time.Duration(1)
	m.Visit(now, &src, &fx)
	tok := packet.Token{Ring: m.id, TokenSeq: 3, Sender: 2, ARUID: packet.NoMember}
	group := 0
	round := func() {
		pool.Settle()
		fx.Sends = fx.Sends[:0]
		tok.Seq, tok.ARU = m.token.Seq, m.token.Seq
		src.waiting = 30
		now += 50 * time.Microsecond
		if m.Accept(now, &tok) != Accepted {
			t.Fatal("token not accepted")
		}
		m.Visit(now, &src, &fx)
		m.Discard(m.Stable())
		tok.TokenSeq += 3
		for _, s := range fx.Sends {
			if s.Kind == packet.KindData && s.Ring {
				group++
			}
		}
		answerAll(m, &fx)
		if m.path.ToGroup() { // the next visit asks anew
			m.path.Retransmitted(0, false)
			now += 3 * time.Second
		}
		for i := range uint16(2) {
			m.HandleQuestion(packet.KindReach, packet.Question{Ring: m.id, Sender: i + 1, Asker: i + 1, Number: 1}, &fx)
		}
	}
	for range 100 {
		round()
	}
	if n := testing.AllocsPerRun(200, round); n > 0 {
		t.Errorf("%v allocations per rotation", n)
	}
	if group < 1000 {
		t.Errorf("%d packets to the group address", group)
	}
}
