// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"bytes"
	"net/netip"
	"testing"

	"evensong/internal/proto/buf"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/seq"
)

// A packet keeps its buffer from Put to Settle.
func TestPacketsInRooms(t *testing.T) {
	var rooms buf.Pool
	pool := NewPool(nil)
	room := rooms.Get(200)
	datagrams := room.Bytes[:200]
	p, q := pool.In(room, datagrams[:100]), pool.In(room, datagrams[100:150])
	room.Release()
	if &p.Buf[0] != &datagrams[0] || len(p.Buf) != 100 || cap(p.Buf) != 100 || len(q.Buf) != 50 || cap(q.Buf) != 50 {
		t.Errorf("packets of %d and %d bytes in %d and %d", len(p.Buf), len(q.Buf), cap(p.Buf), cap(q.Buf))
	}
	pool.Put(&p)
	pool.Settle()
	if pool.Put(&q); rooms.Lent() != 1 {
		t.Error("the buffer is released before Settle")
	}
	if pool.Settle(); rooms.Lent() != 0 {
		t.Errorf("%d buffers are in use after Settle", rooms.Lent())
	}
	if r := pool.Get(100); len(r.Buf) != 0 || cap(r.Buf) < 100 {
		t.Errorf("%+v is lent, want an empty buffer for 100 bytes", r)
	}
}

// receiver is member 1 of a ring of two, with the datagrams of member 0 in one room.
type receiver struct {
	m     *Machine
	pool  *Pool
	fx    Effects
	src   script
	tok   packet.Token
	seal  *packet.Sealer
	high  seq.Num
	count uint64
}

const receivedBytes = 200

func newReceiver() *receiver {
	procs := []evs.ProcID{{Name: "a", Inc: 1}, {Name: "b", Inc: 2}}
	r := &receiver{pool: NewPool(nil), seal: packet.NewSealer("t", procs[0])}
	id := evs.RingID{Seq: 1, Rep: 1}
	r.m = New(Config{}.WithDefaults(), id, procs, make([]netip.AddrPort, 2), 1, true, packet.NewSealer("t", procs[1]), r.pool, 0)
	pathKnown(r.m, 0)
	r.m.Operational()
	r.tok = packet.Token{Ring: id, TokenSeq: 1, ARUID: packet.NoMember}
	return r
}

// fill writes the next packets into a room.
func (r *receiver) fill(b []byte, n int) {
	for i := range n {
		r.high, r.count = r.high+1, r.count+1
		at := b[i*receivedBytes:][:receivedBytes]
		d := packet.Data{Ring: r.m.ID(), Seq: r.high, Visit: r.tok.TokenSeq, Count: r.count}
		head := packet.AppendPieceHeader(at[:packet.DataOffset], packet.Piece{Service: evs.Agreed, First: true, Last: true}, receivedBytes-packet.DataOffset-packet.PieceHeaderSize)
		for k := range at[len(head):] {
			at[len(head)+k] = byte(r.high)
		}
		packet.PutDataHeader(at, &d)
		r.seal.Seal(at, packet.KindData)
	}
}

// take gives the packets in a room to the ring, each as an input of its own.
func (r *receiver) take(t *testing.T, room *buf.Buffer, n int) (fresh int) {
	for i := range n {
		r.pool.Settle()
		b := room.Bytes[i*receivedBytes:][:receivedBytes:receivedBytes]
		var d packet.Data
		if err := packet.ParseData(b[packet.HeaderSize:], &d); err != nil {
			t.Fatal(err)
		}
		if r.m.HandleData(1, &d, b, room) {
			fresh++
		}
	}
	return fresh
}

// visit lets the token come and go, and discards stable packets.
func (r *receiver) visit(t *testing.T) {
	r.pool.Settle()
	r.fx.Sends = r.fx.Sends[:0]
	r.tok.Seq, r.tok.ARU = r.high, r.high
	if r.m.Accept(2, &r.tok) != Accepted {
		t.Fatal("token not accepted")
	}
	r.m.Visit(2, &r.src, &r.fx)
	r.m.Discard(r.m.Stable())
	r.tok.TokenSeq += 2
}

// Received packets stay in their room until they are discarded, also during retransmissions. Duplicates keep no room.
func TestReceivedInRooms(t *testing.T) {
	r := newReceiver()
	var rooms buf.Pool
	room, same := rooms.Get(3*receivedBytes), new(buf.Pool).Get(3*receivedBytes)
	room.Bytes = room.Bytes[:3*receivedBytes]
	r.fill(room.Bytes, 3)
	same.Bytes = append(same.Bytes, room.Bytes...)
	if n := r.take(t, room, 3); n != 3 {
		t.Fatalf("%d of 3 packets are new", n)
	}
	room.Release()
	if n := r.take(t, same, 3); n != 0 || same.Shared() {
		t.Errorf("%d packets are new for the second time; kept %v", n, same.Shared())
	}
	if p := r.m.Packet(2); &p.Buf[0] != &room.Bytes[receivedBytes] || !bytes.Equal(p.Buf, same.Bytes[receivedBytes:2*receivedBytes]) {
		t.Error("the second packet is not where it came")
	}
	r.tok.RTR = []packet.Range{{First: 2, Count: 1}}
	r.visit(t)
	r.tok.RTR = nil
	if len(r.fx.Sends) == 0 || packet.DataFlags(r.fx.Sends[0].Bytes)&packet.FlagRetransmit == 0 || &r.fx.Sends[0].Bytes[0] != &room.Bytes[receivedBytes] {
		t.Fatal("the second packet is not sent again from where it came")
	}
	for i := range room.Bytes {
		if in := i / receivedBytes; in != 1 && room.Bytes[i] != same.Bytes[i] {
			t.Fatalf("byte %d of packet %d has changed", i%receivedBytes, in+1)
		}
	}
	visits := 0
	for ; r.m.win.Base() < 3 && visits < 10; visits++ {
		r.visit(t)
	}
	if rooms.Lent() != 1 {
		t.Error("the room is left in the input that discards the last of its packets")
	}
	if r.pool.Settle(); rooms.Lent() != 0 {
		t.Errorf("after %d visits the room is in use", visits)
	}
}

// Receiving packets in rooms allocates nothing after a warm-up.
func TestNoAllocationInRooms(t *testing.T) {
	r := newReceiver()
	const most = 30
	var rooms buf.Pool
	round := func() {
		room := rooms.Get(most * receivedBytes)
		room.Bytes = room.Bytes[:most*receivedBytes]
		r.fill(room.Bytes, most)
		if n := r.take(t, room, most); n != most {
			t.Fatalf("%d of %d packets are new", n, most)
		}
		room.Release()
		r.visit(t)
	}
	for range 100 {
		round()
	}
	if n := testing.AllocsPerRun(200, round); n > 0 {
		t.Errorf("%v allocations for %d packets, want none", n, most)
	}
}
