// SPDX-License-Identifier: Apache-2.0

package order

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
)

// TestPreview: the preview shows the Safe messages with its first byte that the machine delivers next, whole and in
// their order. Messages of all lengths share packets with others, and datagrams are lost.
func TestPreview(t *testing.T) {
	const op, refused = 7, 1 // the first and the second byte
	r := rand.New(rand.NewPCG(1, 2))
	w := newTeam(t, 1472, 1472, 1472)
	w.Drop = func(_, _ int, _ *packet.Send) bool { return r.IntN(20) == 0 }
	shown := make([][][]byte, len(w.players))
	long := 0
	w.handled = func(p *player) {
		for _, e := range p.fx.Events {
			m, next := &e.Message, &shown[p.i]
			if e.Kind != Deliver || m.Service != evs.Safe || m.Payload[0] != op || len(*next) == 0 {
				continue
			}
			if !bytes.Equal((*next)[0], m.Payload) {
				t.Fatalf("daemon %d delivers %x, but has shown %x", p.i, m.Payload[:6], (*next)[0][:6])
			}
			*next = (*next)[1:]
		}
		p.m.Preview(op, func(b []byte) bool {
			if b[1] == refused {
				return false
			}
			if shown[p.i] = append(shown[p.i], bytes.Clone(b)); len(b) > 3000 {
				long++
			}
			return true
		})
	}
	for n := range uint32(3000) {
		p := w.players[r.IntN(3)]
		b := bytes.Repeat([]byte{byte(n)}, 6+r.IntN([]int{100, 1500, 6000}[r.IntN(3)]))
		b[0], b[1] = op+byte(r.IntN(3)/2), byte(r.IntN(20))
		binary.BigEndian.PutUint32(b[2:], n)
		p.m.Settle()
		h, buf := p.m.Begin(uint64(1+r.IntN(3)), []evs.Service{evs.Safe, evs.Safe, evs.Agreed}[r.IntN(3)])
		p.m.End(h, append(buf, b...))
		if r.IntN(4) == 0 {
			p.m.Kick(w.Now, &p.fx)
			w.after(p.i)
			w.Pass(time.Duration(r.IntN(2000)) * time.Microsecond)
		}
	}
	w.Pass(time.Second)
	for i, rest := range shown {
		if len(rest) > 0 {
			t.Errorf("daemon %d has shown %d messages that it does not deliver", i, len(rest))
		}
	}
	if long == 0 {
		t.Error("the preview has shown no long message")
	}
}
