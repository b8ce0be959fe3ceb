// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"testing"
	"time"

	"evensong/internal/proto/congestion"
	"evensong/internal/proto/packet"
)

// pacedNet returns a ring whose member 1 has just begun to pace, because its rotations have become slow.
func pacedNet(t *testing.T) *net {
	w := distantNet(t, 3, 40*time.Millisecond, Config{Tune: DefaultTune})
	w.submit(1, 20_000)
	w.Pass(time.Second)
	w.Delay += 5 * time.Millisecond
	for p := &w.members[1].m.pacer; len(p.queue)-p.next < 150; w.Pass(time.Millisecond) {
		if w.Now > 10*time.Second {
			t.Fatal("far-pace: the member does not pace")
		}
	}
	return w
}

// A token that returns early finds packets in the pacer. They leave before a member can request them.
func TestFarPacerEmpties(t *testing.T) {
	w := pacedNet(t)
	w.Drop = func(_, _ int, s *packet.Send) bool {
		if s.Kind == packet.KindData && packet.DataFlags(s.Bytes)&packet.FlagRetransmit != 0 {
			t.Fatal("far-flush: a packet is retransmitted without loss")
		}
		return false
	}
	w.members[1].m.pacer.interval *= 10
	w.Pass(100 * time.Millisecond)
	m := w.members[1]
	m.src.waiting = 0
	w.Pass(time.Second)
	w.wantAll(int(m.src.next))
}

// All members learn of a bottleneck, and of its end.
func TestFarFeedback(t *testing.T) {
	w := pacedNet(t)
	w.Pass(200 * time.Millisecond)
	idle := w.members[0].m
	var token packet.Token
	idle.AddHostTime(&token, time.Millisecond)
	if idle.Bottleneck() != congestion.Link || token.InHosts != 1000 {
		t.Errorf("far-feedback: %q, and %d µs", idle.Bottleneck(), token.InHosts)
	}
	w.members[1].src.waiting = 0
	w.Pass(2 * time.Second)
	if idle.Bottleneck() != congestion.None {
		t.Errorf("far-feedback: an idle ring reports %q", idle.Bottleneck())
	}
}

// The first long message of a ring leaves in one visit.
func TestFarLoneMessage(t *testing.T) {
	w := distantNet(t, 6, 20*time.Millisecond, Config{Tune: DefaultTune})
	m := w.members[1]
	m.src.isOne = true
	w.submit(1, 35)
	w.Pass(time.Second)
	if m.m.count != 35 || w.members[0].m.flow.visits[1].bytes < 35*packet.DataOffset {
		t.Errorf("%d packets, and the last visit is %+v", m.m.count, w.members[0].m.flow.visits[1])
	}
}
