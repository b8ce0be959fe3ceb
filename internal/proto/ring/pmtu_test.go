// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/packet"
	"evensong/internal/proto/path"
	"evensong/internal/proto/seq"
)

// paths returns a ring of n members, on paths that carry datagrams of so many bytes.
func paths(t *testing.T, n int, cfg Config, carries func(from, to int) int) *net {
	w := newNet(t, 3, n, cfg, true)
	w.Carries = carries
	for _, m := range w.members {
		m.src.bulk = true
	}
	w.start()
	return w
}

func anyLength(int, int) int { return 1 << 16 }

// A ring begins with packets that every path carries. Those of the full length follow when all have acknowledged one
// probe.
func TestPathsThatCarryAll(t *testing.T) {
	w := paths(t, 3, Config{}, anyLength)
	if s := w.members[0].m.Status(); s.PacketBytes != packet.BaseDatagram || s.Packets != path.PacketsProbed {
		t.Errorf("at first %d bytes (%v)", s.PacketBytes, s.Packets)
	}
	w.Pass(20 * time.Millisecond)
	for i, m := range w.members {
		if s := m.m.Status(); s.PacketBytes != 1472 || s.Packets != path.PacketsGiven || m.probes != 3 {
			t.Errorf("member %d: %d bytes (%v), %d probes and acknowledgments", i, s.PacketBytes, s.Packets, m.probes)
		}
	}
}

// The limit is the longest datagram that reaches all other members, to the byte.
func TestPathLimits(t *testing.T) {
	for _, x := range []struct {
		full, to1, to2 int
		want           int
		short          []int
	}{
		{1472, 1372, 1 << 16, 1372, []int{1}}, {1472, 1471, 1 << 16, 1471, []int{1}}, {1472, 1372, 1300, 1300, []int{1, 2}}, {1472, 1 << 16, 512, 512, []int{2}},
		{8972, 1472, 1 << 16, 1472, []int{1}}, {512, 1372, 1 << 16, 512, nil}, {1000, 700, 1 << 16, 700, []int{1}},
	} {
		w := paths(t, 3, Config{PacketBytes: x.full}, func(from, to int) int {
			switch {
			case from == 0 && to == 1:
				return x.to1
			case from == 0 && to == 2:
				return x.to2
			}
			return 1 << 16
		})
		for range 20 {
			w.submit(0, 20)
			w.Pass(50 * time.Millisecond)
		}
		m := w.members[0].m
		if p := m.Status().Path; p.Bytes != x.want || !slices.Equal(p.Short, x.short) || len(w.lost) > 0 {
			t.Errorf("%+v: %+v, rings lost: %v", x, p, w.lost)
		}
		for i, o := range w.members {
			if len(o.got) != len(w.members[0].got) || len(o.got) < 400 {
				t.Errorf("%+v: member %d has %d packets, member 0 %d", x, i, len(o.got), len(w.members[0].got))
			}
		}
		if p := w.members[1].m.Status().Path; p.Bytes != x.full {
			t.Errorf("%+v: member 1, whose paths carry all: %+v", x, p)
		}
	}
}

// A member notices after a minute that a limit has gone.
func TestPathLimitGoesAway(t *testing.T) {
	most := 1372
	w := paths(t, 2, Config{}, func(int, int) int { return most })
	w.Pass(2 * time.Second)
	m := w.members[0]
	if p := m.m.Status().Path; p.Bytes != 1372 {
		t.Fatalf("%+v", p)
	}
	probes := m.probes
	w.Pass(40 * time.Second)
	if m.probes != probes {
		t.Errorf("%d probes and acknowledgments while nothing happens", m.probes-probes)
	}
	most = 1 << 16
	w.Pass(25 * time.Second)
	if p := m.m.Status().Path; p.Bytes != 1472 || len(p.Short) > 0 {
		t.Errorf("%+v a minute later", p)
	}
}

// A member that acknowledges nothing sets no limit: the length is not the reason.
func TestSilentMemberSetsNoLimit(t *testing.T) {
	w := paths(t, 3, Config{}, anyLength)
	w.Pass(20 * time.Millisecond)
	w.members[0].m.path.Retransmitted(0, false)
	w.deafToProbes = true
	w.Pass(time.Second)
	if p := w.members[0].m.Status().Path; len(p.Short) > 0 {
		t.Errorf("%+v", p)
	}
	w.deafToProbes = false
	w.Pass(time.Second)
	if p := w.members[0].m.Status().Path; p.Bytes != 1472 {
		t.Errorf("%+v when it speaks again", p)
	}
}

// A token has as many requests as fit the limit.
func TestRequestsFitThePath(t *testing.T) {
	for bytes, want := range map[int]int{packet.HeaderSize: 0, path.MinPacket: 33, packet.BaseDatagram: 88, 1472: packet.MaxRanges} {
		tok := packet.Token{Seq: 1000, InHosts: 1}
		for i := range packet.MaxRanges {
			tok.RTR = append(tok.RTR, packet.Range{First: seq.Num(2*i + 1), Count: 1})
		}
		(&Machine{}).trimRequests(&tok, bytes)
		if n := len(packet.AppendToken(make([]byte, packet.HeaderSize), &tok)); len(tok.RTR) != want || n > max(bytes, packet.HeaderSize+68) {
			t.Errorf("%d requests in %d bytes, a token of %d; want %d", len(tok.RTR), bytes, n, want)
		}
	}
}
