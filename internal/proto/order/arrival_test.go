// SPDX-License-Identifier: Apache-2.0

package order

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/testing/testlong"
)

// TestArrivedBy: no message seems to arrive before it was sent, also with loss and during changes. The wait for a read
// lease relies on this.
func TestArrivedBy(t *testing.T) {
	testlong.Test(t, "a long simulation")
	r := rand.New(rand.NewPCG(1, 2))
	w := newTeam(t, 1472, 1472, 1472, 1472)
	cutOff := -1
	w.Drop = func(from, to int, _ *packet.Send) bool { return from == cutOff || to == cutOff || r.IntN(12) == 0 }
	var longestWait time.Duration
	w.handled = func(p *player) {
		for _, e := range p.fx.Events {
			if e.Kind != Deliver || int(e.Message.Payload[0]) == p.i {
				continue
			}
			sent := time.Duration(binary.BigEndian.Uint64(e.Message.Payload[1:]))
			arrived := e.Message.ArrivedBy
			if arrived < sent || arrived > w.Now {
				t.Fatalf("DATA-10: a message is sent at %v, arrives by %v, and is delivered at %v", sent, arrived, w.Now)
			}
			longestWait = max(longestWait, w.Now-arrived)
		}
	}
	for n := range 20000 {
		if n%200 == 0 {
			cutOff = r.IntN(2 * len(w.players)) // half of the time, all are connected
		}
		p := w.players[r.IntN(len(w.players))]
		p.m.Settle()
		h, buf := p.m.Begin(1, evs.Safe)
		p.m.End(h, binary.BigEndian.AppendUint64(append(buf, byte(p.i)), uint64(w.Now)))
		p.m.Kick(w.Now, &p.fx)
		w.after(p.i)
		w.Pass(time.Duration(r.IntN(6000)) * time.Microsecond)
	}
	if longestWait < 200*time.Millisecond {
		t.Errorf("messages wait for at most %v, although some must wait for the token timeout", longestWait)
	}
}
