// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"testing"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/seq"
	"evensong/internal/testing/testseed"
)

// A lone Safe packet is stable at its originator after one round trip, and at the others half a round trip later. It
// costs at most two acknowledgments for each other member.
func TestAcks(t *testing.T) {
	const hop = 50 * time.Microsecond
	for _, n := range []int{2, 3, 5, 9} {
		w := idleNet(t, 1, n, Config{}, true)
		for i, m := range w.members {
			m.src.safe = true
			for range 2 { // the second time, the token rests here
				before := w.datagrams(packet.KindAck)
				w.submit(i, 1)
				w.Pass(1)
				for end := w.Now + time.Second; m.src.waiting > 0 && w.Now < end; {
					w.Pass(hop)
				}
				w.Pass(2 * hop)
				if m.m.Stable() != m.m.High() {
					t.Errorf("%d members: %d is not stable at its originator after a round trip", n, m.m.High())
				}
				w.Pass(hop)
				for k, o := range w.members {
					if o.m.Stable() != m.m.High() {
						t.Errorf("%d members: %d is not stable at member %d after three hops", n, m.m.High(), k)
					}
				}
				if used := w.datagrams(packet.KindAck) - before; used > 2*(n-1) {
					t.Errorf("%d members: %d acknowledgments for a message", n, used)
				}
				w.Pass(50 * time.Millisecond)
			}
		}
		w.wantAll(2 * n)
	}
}

// A lone sender of Safe messages, one after the other, waits a round trip for each. The token rotates rarely meanwhile.
func TestAcksOneAfterTheOther(t *testing.T) {
	w := idleNet(t, 1, 9, Config{}, true)
	m := w.members[4]
	m.src.safe = true
	w.submit(4, 1)
	w.Pass(10 * time.Millisecond)
	begin := w.Now
	const messages = 1000
	for range messages {
		for w.submit(4, 1); m.src.waiting > 0 || m.m.Stable() < m.m.High(); {
			w.Pass(10 * time.Microsecond)
		}
	}
	if mean := (w.Now - begin) / messages; mean > 170*time.Microsecond {
		t.Errorf("a Safe message takes %v on average, want little more than a round trip of 100 µs; a rotation takes 450 µs", mean)
	}
}

// Under load, and for messages of other services, the token does this without acknowledgments.
func TestNoAcksUnderLoad(t *testing.T) {
	w := newNet(t, 1, 4, Config{}, true)
	w.start()
	w.submit(1, 1)
	w.Run(100 * time.Millisecond)
	if w.datagrams(packet.KindAck) > 0 {
		t.Error("acknowledgments for an Agreed message")
	}
	for i, m := range w.members {
		m.src.safe = true
		w.submit(i, 5000)
	}
	w.Pass(time.Second)
	w.wantAll(20001)
	if n := w.datagrams(packet.KindAck); n > 6 {
		t.Errorf("%d acknowledgments under load", n)
	}
}

// Lost, late, duplicate and overtaken acknowledgments make nothing stable that a member lacks. The net checks that
// after each input. The token does the rest.
func TestAcksOnABadNetwork(t *testing.T) {
	for seed := range testseed.Of(t, 10, 30) {
		w := newNet(t, seed, 2+int(seed%5), Config{}, seed%2 == 0)
		w.Loss, w.Dup, w.Jitter = 0.05, 0.1, time.Duration(seed%3)*200*time.Microsecond
		w.start()
		total := 0
		for range 300 {
			i := w.Rand.IntN(len(w.members))
			w.members[i].src.safe = w.Rand.IntN(3) > 0
			k := 1 + w.Rand.IntN(3)
			w.submit(i, k)
			total += k
			w.Pass(time.Duration(w.Rand.Int64N(int64(5 * time.Millisecond))))
		}
		w.Loss = 0
		w.Pass(time.Second)
		w.wantAll(total)
		if w.datagrams(packet.KindAck) == 0 {
			t.Errorf("seed %d: no acknowledgment", seed)
		}
	}
}

// An acknowledgment counts for an operational ring only, and never beyond the packets that this member has.
func TestHandleAck(t *testing.T) {
	w := newNet(t, 1, 3, Config{}, true)
	m := w.members[0].m
	ack := func(sender uint16, aru, stable seq.Num) bool {
		return m.HandleAck(packet.Ack{Ring: m.id, Sender: sender, ARU: aru, Stable: stable}, &w.members[0].fx)
	}
	if ack(1, 9, 9) || m.Stable() != 0 {
		t.Error("an acknowledgment counts in recovery (EVS-16)")
	}
	w.start()
	w.submit(0, 3)
	w.Run(100 * time.Millisecond)
	w.wantAll(3)
	m.line.stable, m.line.shown = 0, 0 // as if the token had not come round yet
	for _, x := range []struct {
		what        string
		sender      uint16
		aru, stable seq.Num
		want        seq.Num
	}{
		{"of one of two others", 1, 3, 0, 0},
		{"the same again", 1, 3, 0, 0},
		{"of no member", 3, 9, 9, 0},
		{"of this member", 0, 9, 9, 0},
		{"of the other", 2, 1, 0, 1},
		{"a later one", 2, 2, 0, 2},
		{"an earlier one that comes late", 2, 1, 0, 2},
		{"with more than there is", 2, 9, 9, 3},
	} {
		before := m.Stable()
		if moved := ack(x.sender, x.aru, x.stable); m.Stable() != x.want || moved != (x.want > before) {
			t.Errorf("%s: stable line %d, moved %v; want %d", x.what, m.Stable(), moved, x.want)
		}
	}
	m.GiveUp()
	m.line.stable, m.line.shown = 0, 0
	if ack(1, 3, 3) || m.Stable() != 0 {
		t.Error("EVS-10: an acknowledgment counts after the ring was given up")
	}
}
