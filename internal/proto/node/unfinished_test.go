// SPDX-License-Identifier: Apache-2.0

package node

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"evensong/internal/proto/advice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/frame"
	"evensong/internal/proto/session"
)

const (
	testShare = 1 << 20
	piece     = frame.NativeHeaderSize + frame.NativeFragment
	patience  = idleRounds * roundTime
)

func unfinishedCluster(t *testing.T) *cluster {
	return newTunedCluster(t, func(cfg *Config) { cfg.UnfinishedMemory = testShare }, "a")
}

// A longSender has one long message, and asks for its receipt.
type longSender struct {
	*nativeConn
	unsent []byte
}

func (c *cluster) longSender(name string, bytes int) *longSender {
	return &longSender{c.dialNative(0, name), castNative(7, evs.Agreed, make([]byte, bytes), "g")}
}

// sendNext sends some bytes, unless the daemon makes the sender wait.
func (c *cluster) sendNext(s *longSender, bytes int) {
	if len(s.rest) > 0 || len(s.unsent) == 0 || s.closed {
		return
	}
	n := min(bytes, len(s.unsent))
	c.send(s.testConn, s.unsent[:n])
	s.unsent = s.unsent[n:]
}

func (c *cluster) wantReceipt(s *longSender) {
	c.t.Helper()
	got := c.events(s.nativeConn, map[evs.ViewID]string{})
	if !slices.Equal(got, []string{"receipt 7"}) {
		c.t.Fatalf("UNFINISHED: session %d got %q, and has %d bytes to send", s.id, got, len(s.unsent)+len(s.rest))
	}
}

// Busy senders wait for memory much longer than an idle one may. All messages finish, also one that exceeds the share.
func TestBusySendersWait(t *testing.T) {
	const longest = 3 * testShare
	c := unfinishedCluster(t)
	senders := []*longSender{c.longSender("long", longest)}
	for i := range 20 {
		senders = append(senders, c.longSender(fmt.Sprint("s", i), 500_000))
	}
	for range 150 {
		for _, s := range senders {
			c.sendNext(s, 100_000)
			held := c.nodes[0].m.unfinished.bytes
			if held > testShare+longest+500_000+3*piece {
				t.Fatalf("UNFINISHED: incomplete messages hold %d bytes", held)
			}
		}
		c.Pass(time.Second)
	}
	for _, s := range senders {
		c.wantReceipt(s)
	}
}

// fillUnfinished lets sessions fill the share with parts of long messages.
func (c *cluster) fillUnfinished() (holders []*longSender) {
	for i := 0; !c.nodes[0].m.isUnfinishedFull(); i++ {
		s := c.longSender(fmt.Sprint("holder", i), 500_000)
		c.sendNext(s, 2*piece)
		holders = append(holders, s)
	}
	return holders
}

// Idle sessions stop neither long messages nor short ones. Only as many end as the memory needs.
func TestIdleSendersEnd(t *testing.T) {
	c := unfinishedCluster(t)
	idle := c.fillUnfinished()
	for _, bytes := range []int{900_000, 100} {
		good := c.longSender(fmt.Sprint("good", bytes), bytes)
		c.sendNext(good, len(good.unsent))
		c.Pass(roundTime)
		c.wantReceipt(good)
	}
	if idle[0].closed {
		t.Error("UNFINISHED: a session ended after a short pause")
	}
	c.Pass(2 * patience)
	if !idle[0].closed || idle[1].closed {
		t.Fatalf("UNFINISHED: closed: the first idle session %t, the second %t", idle[0].closed, idle[1].closed)
	}
	c.want(idle[0].nativeConn, nil, "close -8 unfinished: "+session.ReasonUnfinished.Sentence(advice.Operator))
}

// A finisher that sends single bytes, or only other messages, loses its session. The senders behind it keep theirs.
func TestFinisherMakesProgress(t *testing.T) {
	header := frame.NativeHeader{Type: frame.NativePiece, Stream: nativeStream, Length: 1, More: true}
	oneByte := append(header.Append(nil), 0)
	other := slices.Clone(castNative(0, evs.Agreed, make([]byte, 150_000), "g"))
	other[6]++ // the stream of its two pieces
	other[piece+6]++
	for name, inputs := range map[string][][]byte{"bytes": {oneByte}, "messages": {other[:piece], other[piece:]}} {
		c := unfinishedCluster(t)
		holders := c.fillUnfinished()
		first, slow := c.longSender("first", 500_000), c.longSender("slow", 500_000)
		c.sendNext(first, piece)
		c.Pass((turnRounds + 1) * roundTime)
		c.sendNext(slow, piece)
		for _, s := range holders {
			c.sendNext(s, len(s.unsent))
		}
		for i := 0; i < 2*idleRounds && !slow.closed; i++ {
			if i%10 == 0 { // it keeps the place of the slow finisher
				c.sendNext(first, progressBytes/2)
			}
			c.send(slow.testConn, inputs[i%len(inputs)])
			c.Pass(roundTime)
		}
		if slow.reason != session.ReasonUnfinished.String() {
			t.Errorf("UNFINISHED: %s: the finisher ended with %q", name, slow.reason)
		}
		c.Pass(time.Second)
		for _, s := range holders {
			c.wantReceipt(s)
		}
	}
}

// A finisher on a slow link keeps its session, and does not delay the senders behind it.
func TestSlowFinisher(t *testing.T) {
	c := unfinishedCluster(t)
	holders := c.fillUnfinished()
	slow := c.longSender("slow", 600_000)
	c.sendNext(slow, piece)
	for _, s := range holders {
		c.sendNext(s, len(s.unsent))
	}
	c.Pass(time.Second)
	for _, s := range holders {
		c.wantReceipt(s)
	}
	for i := range 30 {
		for k := 0; !c.nodes[0].m.isUnfinishedFull(); k++ { // idle sessions keep the memory full
			c.sendNext(c.longSender(fmt.Sprint("idle", i, "-", k), 500_000), 2*piece)
		}
		c.sendNext(slow, 20_000)
		c.Pass(time.Second)
	}
	c.wantReceipt(slow)
}

// A finisher gives up its place with its message, also if one input has the start of the next one.
func TestFinisherSendsOneMessage(t *testing.T) {
	c := unfinishedCluster(t)
	holders := c.fillUnfinished()
	busy := c.longSender("busy", 260_000)
	busy.unsent = slices.Repeat(busy.unsent, 3)
	c.sendNext(busy, 200_000)
	for _, s := range holders {
		c.sendNext(s, len(s.unsent))
	}
	c.sendNext(busy, 200_000)
	c.Pass(roundTime)
	for _, s := range holders {
		c.wantReceipt(s)
	}
}

// A pause of the daemon makes no sender idle.
func TestUnfinishedAfterPause(t *testing.T) {
	c := unfinishedCluster(t)
	holders := c.fillUnfinished()
	c.Now += 2 * patience
	c.nodes[0].Advance()
	for _, s := range holders {
		c.sendNext(s, len(s.unsent))
		c.Pass(time.Second)
		c.wantReceipt(s)
	}
}

// A busyNode is in one long turn of its loop, so only the ring's timers run.
type busyNode struct{ *testNode }

func (n busyNode) Deadline() time.Duration { return n.m.order.Deadline() }

func (n busyNode) Advance() {
	n.m.AdvanceRing(n.c.Now, &n.fx)
	n.c.after(n.i)
}

// A long turn of the daemon's loop neither ends the ring nor makes a sender idle.
func TestUnfinishedAfterLongTurn(t *testing.T) {
	c := newTunedCluster(t, func(cfg *Config) { cfg.UnfinishedMemory = testShare }, "a", "b")
	last := c.longSender("last", 100) // the daemon of the last sender holds the idle token
	c.sendNext(last, len(last.unsent))
	holders := c.fillUnfinished()
	n := c.nodes[0]
	ring := n.m.Configuration().ID
	c.Hosts[0] = busyNode{n}
	c.Pass(2 * patience)
	c.Hosts[0] = n
	for _, s := range holders {
		c.sendNext(s, len(s.unsent))
		c.Pass(time.Second)
		c.wantReceipt(s)
	}
	if n.m.Configuration().ID != ring {
		t.Error("the membership has changed")
	}
}

// Parts of single frames count, too, in both client protocols. The daemon does not end sessions that send at the same
// time, only those without progress.
func TestUnfinishedFrames(t *testing.T) {
	c := unfinishedCluster(t)
	hold := func(i int) (k *testConn) {
		if i%2 == 0 {
			k = c.dialNative(0, fmt.Sprint("o", i)).testConn
			c.send(k, castNative(0, evs.Agreed, make([]byte, 100_000), "g")[:90_000])
			return k
		}
		k = c.connect(0, fmt.Sprint("x", i), false)
		kind := frame.MulticastType(evs.Agreed, false)
		whole := frame.AppendMulticast(nil, fmt.Sprintf("#x%d#a", i), kind, 0, []string{"g"}, make([]byte, 100_000))
		c.send(k, whole[:90_000])
		return k
	}
	var all []*testConn
	for i := range 20 {
		all = append(all, hold(i))
	}
	for _, k := range all {
		if k.closed {
			t.Fatal("a session ended while it was sending")
		}
	}
	c.Pass(patience - roundTime)
	last := hold(20)
	c.Pass(2 * roundTime)
	if c.nodes[0].m.isUnfinishedFull() || last.closed || all[19].closed {
		t.Errorf("%d bytes are unfinished; closed: the last %t, the one before %t", c.nodes[0].m.unfinished.bytes,
			last.closed, all[19].closed)
	}
	if !all[0].closed || !all[1].closed {
		t.Error("the first sessions keep their memory")
	}
}
