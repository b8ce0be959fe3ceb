// SPDX-License-Identifier: Apache-2.0

package node

import (
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/packet"
	"evensong/internal/sim/virtual"
)

// The token leaves before the deliveries that it makes possible. An input that does not wait for Deliver is a bug of
// its caller.
func TestTokenGoesFirst(t *testing.T) {
	c := newCluster(t, "a", "b", "c")
	k := c.connect(0, "u", false)
	n := c.nodes[0]
	c.send(k, frame.AppendJoin(nil, "#u#a", "g"))
	c.Pass(100 * time.Millisecond)
	c.send(c.connect(1, "v", false), frame.AppendJoin(nil, "#v#b", "h")) // so that the token does not rest here
	c.Pass(100 * time.Millisecond)
	for range 20 { // more than a lone sender keeps the token for
		c.send(k, frame.AppendMulticast(nil, "#u#a", frame.MulticastType(evs.Agreed, false), 1, []string{"g"}, make([]byte, 1300)))
	}
	c.messages(k)
	before := len(n.m.Output(k.id, nil, 100))
	token, ok := c.Catch(func(d virtual.Datagram) bool { return d.To == 0 && d.Kind() == packet.KindToken })
	if !ok {
		t.Fatal("no token in a second")
	}
	n.m.HandleDatagram(c.Now, virtual.Address(token.From), token.Bytes, nil, &n.fx)
	sent := 0
	for _, s := range n.fx.Sends {
		if s.Kind == packet.KindToken {
			sent++
		}
	}
	if sent != 1 || len(n.fx.Outputs) > 0 || len(n.m.Output(k.id, nil, 100)) != before {
		t.Errorf("the token's input sends %d tokens and has output for %v", sent, n.fx.Outputs)
	}
	func() {
		defer func() {
			if recover() == nil {
				t.Error("an input before Deliver does not panic")
			}
		}()
		n.m.Advance(c.Now, &n.fx)
	}()
	n.fx.Reset()
	if !n.m.Deliver(c.Now, &n.fx) || !slices.Equal(n.fx.Outputs, []uint64{k.id}) {
		t.Errorf("Deliver has output for %v, want the sender's session", n.fx.Outputs)
	}
	c.after(0)
	if got := len(c.messages(k)); got != 20 {
		t.Errorf("the sender got %d of its 20 messages", got)
	}
}
