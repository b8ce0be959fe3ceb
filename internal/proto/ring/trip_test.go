// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"testing"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/sim/virtual"
)

// The wait for a sign follows the measured trips, and doubles after each retransmission. It is the longest one if a
// member may hold the token.
func TestTripWait(t *testing.T) {
	const longest = 25 * time.Millisecond
	var p trip
	now := time.Duration(0)
	if got := p.start(now, longest, true); got != longest {
		t.Errorf("%v before anything was measured, want %v", got, longest)
	}
	for range 50 {
		p.start(now, longest, true)
		now += time.Millisecond
		p.end(now)
	}
	wait := p.start(now, longest, true)
	if wait < time.Millisecond || wait > 1100*time.Microsecond {
		t.Errorf("%v after trips of 1ms", wait)
	}
	if got := p.again(longest); got != 2*wait {
		t.Errorf("%v after one vain wait of %v", got, wait)
	}
	p.end(now + longest) // of which of both is not known
	if got := p.start(now, longest, true); got != 2*wait {
		t.Errorf("%v after a sign of one of two, want %v", got, 2*wait)
	}
	for range 10 {
		if got := p.again(longest); got > longest {
			t.Errorf("%v, want at most %v", got, longest)
		}
	}
	p.start(now, longest, true)
	p.end(now + time.Millisecond)
	if got := p.start(now, longest, true); got > 2*wait {
		t.Errorf("%v once a trip is measured again", got)
	}
	if got := p.start(now, longest, false); got != longest || p.again(longest) != longest {
		t.Errorf("%v where the token may be held", got)
	}
}

// sever waits for a datagram that matches lost, and removes it.
func (w *net) sever(lost func(d virtual.Datagram) bool) {
	w.t.Helper()
	if _, ok := w.Catch(lost); !ok {
		w.t.Fatal("nothing to lose")
	}
}

// tokenTo returns whether a datagram is a token for a member.
func tokenTo(to int) func(d virtual.Datagram) bool {
	return func(d virtual.Datagram) bool { return d.To == to && d.Kind() == packet.KindToken }
}

// Under load, a lost token costs some trips, not the time that an idle one may rest.
func TestLostTokenUnderLoad(t *testing.T) {
	w := idleNet(t, 5, 4, Config{}, true)
	w.submitAll(1 << 20)
	w.Pass(20 * time.Millisecond)
	for range 20 {
		w.Pass(2 * time.Millisecond) // some trips are measured
		w.sever(tokenTo(2))
		at, before := w.Now, w.members[2].m.accepted
		for w.members[2].m.accepted == before && w.Now < at+time.Second {
			w.Pass(20 * time.Microsecond)
		}
		if took := w.Now - at; took > 5*time.Millisecond {
			t.Fatalf("the token came after %v, with trips of %v", took, w.members[1].m.away.trip.estimate.Mean())
		}
	}
	if len(w.lost) > 0 {
		t.Error(w.lost)
	}
}

// A member requests a packet between two others of one visit at its next visit, on the accelerated ring, too. It does
// not if the network has reordered packets.
func TestRequestWithinVisit(t *testing.T) {
	for _, straight := range []bool{true, false} {
		w := idleNet(t, 6, 4, Config{}, true)
		w.submit(0, 10)
		if !straight {
			w.members[2].m.repair.sinceReorder = 0
		}
		w.sever(func(f virtual.Datagram) bool {
			var d packet.Data
			return f.To == 2 && f.Kind() == packet.KindData && packet.ParseData(f.Bytes[packet.HeaderSize:], &d) == nil && d.Seq == 5
		})
		m := w.members[2].m
		for before := m.accepted; m.accepted == before; {
			w.Pass(5 * time.Microsecond)
		}
		if asked := len(m.token.RTR) == 1 && m.token.RTR[0] == (packet.Range{First: 5, Count: 1}); asked != straight {
			t.Errorf("order is kept: %v; asked for %v at the first visit", straight, m.token.RTR)
		}
		w.Pass(time.Second)
		w.wantAll(10)
	}
}

// An original after its successor shows that the network reorders packets. A retransmission does not.
func TestOvertakenPackets(t *testing.T) {
	w := newNet(t, 7, 2, Config{}, true)
	m := w.members[1].m
	for _, c := range []struct {
		d    packet.Data
		want int
	}{
		{packet.Data{Seq: 1, Visit: 3}, reorderVisits},
		{packet.Data{Seq: 3, Visit: 3}, reorderVisits},
		{packet.Data{Seq: 2, Visit: 3, Flags: packet.FlagRetransmit}, reorderVisits},
		{packet.Data{Seq: 5, Visit: 6}, reorderVisits},
		{packet.Data{Seq: 4, Visit: 5}, reorderVisits}, // of another visit: the accelerated ring does that
		{packet.Data{Seq: 7, Visit: 8}, reorderVisits},
		{packet.Data{Seq: 6, Visit: 8}, 0},
	} {
		m.HandleData(0, &c.d, make([]byte, packet.DataOffset), nil)
		if m.repair.sinceReorder != c.want {
			t.Errorf("after packet %d: %d visits in order, want %d", c.d.Seq, m.repair.sinceReorder, c.want)
		}
	}
}

// After a sign of loss, the token goes out twice for so many visits, the second time after the last packets. Then
// losing the first one costs nothing.
func TestTokenTwiceAfterLoss(t *testing.T) {
	w := idleNet(t, 8, 4, Config{}, true)
	w.submitAll(1 << 20)
	w.Pass(20 * time.Millisecond)
	m := w.members[1].m
	tokens := func() (n int) { // that it sends at its next visit
		for before := m.accepted; m.accepted == before; {
			w.Pass(5 * time.Microsecond)
		}
		w.Lose(func(d virtual.Datagram) bool {
			if tokenTo(2)(d) {
				n++
			}
			return false
		})
		return n
	}
	if n := tokens(); n != 1 {
		t.Fatalf("%d tokens before anything was lost", n)
	}
	w.sever(func(d virtual.Datagram) bool { return d.To == 2 && d.Kind() == packet.KindData })
	w.Pass(5 * time.Millisecond) // it is asked for and answered
	if n := tokens(); n != 2 {
		t.Fatalf("%d tokens after a loss", n)
	}
	first := m.accepted
	w.sever(tokenTo(2))
	at := w.Now
	for m.accepted == first {
		w.Pass(5 * time.Microsecond)
	}
	if took := w.Now - at; took > m.cfg.TokenRetransmit/shortestWait {
		t.Errorf("the first of two tokens was lost, and the next one came after %v", took)
	}
	for until := m.accepted + uint64(m.n)*2*lossVisits; m.accepted < until; {
		w.Pass(100 * time.Microsecond)
	}
	if n := tokens(); n != 1 {
		t.Errorf("%d tokens long after a loss", n)
	}
}

// The second token follows the packets after the first.
func TestSecondTokenIsLast(t *testing.T) {
	for sound, want := range map[int]int{0: 2, lossVisits: 1} {
		m := representative(Config{WholeVisit: 1})
		m.repair.sinceLoss = sound
		m.Start(0)
		var fx Effects
		m.Visit(1, &script{waiting: 30}, &fx)
		n := 0
		for _, s := range fx.Sends {
			if s.Kind == packet.KindToken {
				n++
			}
		}
		if last := fx.Sends[len(fx.Sends)-1].Kind; n != want || last == packet.KindToken != (want == 2) || fx.Repeats != 0 {
			t.Errorf("%d visits after a loss: %d tokens, the last packet is %v, %d repeats", sound, n, last, fx.Repeats)
		}
	}
}
