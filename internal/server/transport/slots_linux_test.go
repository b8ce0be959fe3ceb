// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"bytes"
	"net/netip"
	"slices"
	"testing"

	"evensong/internal/proto/buf"
	"evensong/internal/proto/packet"
)

// runOf is a run of datagrams to one address, which say their number in each byte.
func runOf(to *Batch, number, n, size int) (sends []packet.Send) {
	for range n {
		sends = append(sends, packet.Send{To: []netip.AddrPort{to.LocalAddr()}, Bytes: bytes.Repeat([]byte{byte(number)}, size)})
	}
	return sends
}

// sendAndReceive sends datagrams and receives them with one call.
func sendAndReceive(t *testing.T, a, b *Batch, sends []packet.Send) []Datagram {
	t.Helper()
	a.Send(sends)
	ds, err := b.Receive(0)
	if err != nil {
		t.Fatal(err)
	}
	return ds
}

// Kept parts of a run do not change during later receives. When maxLentBuffers slots are kept, the transport lends no
// more until one of them is released, and then uses that one.
func TestKeptSlots(t *testing.T) {
	a, b := openSegment(t, "127.0.0.1:0"), openSegment(t, "127.0.0.1:0")
	var kept []Datagram
	for i := range maxLentBuffers + 20 {
		ds := sendAndReceive(t, a, b, runOf(b, i, 20, 1472))
		if len(ds) != 20 {
			t.Fatalf("round %d: %d datagrams", i, len(ds))
		}
		for _, d := range ds {
			if (d.Room != nil) != (i < maxLentBuffers) || d.Room != ds[0].Room {
				t.Fatalf("round %d: room %v of a run in %v", i, d.Room, ds[0].Room)
			}
			if cap(d.Bytes) != 1472 || d.Bytes[0] != byte(i) {
				t.Fatalf("round %d: capacity %d, datagrams of round %d", i, cap(d.Bytes), d.Bytes[0])
			}
		}
		if d := ds[i%20]; d.Room != nil {
			d.Room.Retain()
			kept = append(kept, d)
		}
	}
	for i, d := range kept {
		if !bytes.Equal(d.Bytes, bytes.Repeat([]byte{byte(i)}, 1472)) {
			t.Errorf("what was kept in round %d has changed", i)
		}
	}
	if b.in.pool.Lent()-batchIn != maxLentBuffers {
		t.Errorf("%d slots are out, want %d", b.in.pool.Lent()-batchIn, maxLentBuffers)
	}
	kept[7].Room.Release()
	if d := sendAndReceive(t, a, b, runOf(b, 0, 20, 1472))[0]; d.Room == nil {
		t.Error("one slot is back, and nothing is lent")
	} else {
		d.Room.Retain()
	}
	sendAndReceive(t, a, b, nil)
	if r := b.in.rooms[0]; r != kept[7].Room {
		t.Error("the slot that came back is not used next")
	}
}

// The buffer that came back last is used next, and unused buffers are released.
func TestSlotsAreUsedAgain(t *testing.T) {
	a, b := openSegment(t, "127.0.0.1:0"), openSegment(t, "127.0.0.1:0")
	var rooms []*buf.Buffer
	for i := range 10 {
		r := sendAndReceive(t, a, b, runOf(b, i, 30, 1472))[0].Room
		if slices.Contains(rooms, r) {
			t.Fatal("a buffer that is kept was lent again")
		}
		r.Retain()
		rooms = append(rooms, r)
	}
	sendAndReceive(t, a, b, nil) // the last of them is replaced
	for _, r := range rooms {
		r.Release()
	}
	if n := b.in.pool.Lent(); n != batchIn {
		t.Fatalf("%d buffers are in use, want %d", n, batchIn)
	}
	next := func() *buf.Buffer {
		sendAndReceive(t, a, b, runOf(b, 0, 30, 1472))[0].Room.Retain()
		sendAndReceive(t, a, b, nil)
		return b.in.rooms[0]
	}
	if next() != rooms[9] {
		t.Error("the next datagrams do not go to the buffer that came back last")
	}
	for range 2 * trimAfter {
		sendAndReceive(t, a, b, nil)
	}
	if slices.Contains(rooms, next()) {
		t.Error("a buffer is still there that was not needed for a long time")
	}
}

// Only what fills a quarter of its slot is lent, a run or a datagram.
func TestSmallIsNotLent(t *testing.T) {
	a, b := openSegment(t, "127.0.0.1:0"), openSegment(t, "127.0.0.1:0")
	for _, r := range []struct {
		n, size int
		lent    bool
	}{{1, 100, false}, {1, minLentBytes - 1, false}, {1, minLentBytes, true}, {1, packet.MaxDatagram, true}, {11, 1472, false}, {12, 1472, true}, {44, 1472, true}} {
		ds := sendAndReceive(t, a, b, runOf(b, 1, r.n, r.size))
		if len(ds) != r.n || (ds[0].Room != nil) != r.lent {
			t.Errorf("%d of %d bytes: %d datagrams, lent %v", r.n, r.size, len(ds), ds[0].Room != nil)
		}
	}
}

// Loss removes datagrams from runs. The others stay in their slot, which is free again when they are released.
func TestLossInRooms(t *testing.T) {
	a := openSegment(t, "127.0.0.1:0")
	cfg := on(PathSegment, "127.0.0.1:0")
	cfg.Loss = 0.5
	b := openBatch(t, cfg)
	var kept []Datagram
	sent := 0
	for i := range 50 {
		n := 12 + i%20
		sent += n
		for _, d := range sendAndReceive(t, a, b, runOf(b, i, n, 1472)) {
			d.Room.Retain()
			kept = append(kept, d)
		}
	}
	lost := int(b.Stats().DropsInjected.Load())
	if lost == 0 || len(kept)+lost != sent {
		t.Errorf("of %d datagrams %d are lost and %d left", sent, lost, len(kept))
	}
	last := 0
	for _, d := range kept {
		if n := int(d.Bytes[0]); n < last || !bytes.Equal(d.Bytes, bytes.Repeat(d.Bytes[:1], 1472)) {
			t.Fatalf("a datagram of run %d behind run %d", n, last)
		}
		last = int(d.Bytes[0])
		d.Room.Release()
	}
	sendAndReceive(t, a, b, nil)
	if b.in.pool.Lent()-batchIn != 0 {
		t.Errorf("%d slots are out", b.in.pool.Lent()-batchIn)
	}
}

// Nothing is allocated for slots that are kept for a while.
func TestKeptSlotsDoNotAllocate(t *testing.T) {
	a, b := openSegment(t, "127.0.0.1:0"), openSegment(t, "127.0.0.1:0")
	sends := runOf(b, 1, 40, 1472)
	var kept [10]*buf.Buffer
	next := 0
	if n := testing.AllocsPerRun(200, func() {
		a.Send(sends)
		ds, _ := b.Receive(0)
		r := ds[0].Room
		r.Retain()
		if kept[next] != nil {
			kept[next].Release()
		}
		kept[next], next = r, (next+1)%len(kept)
	}); n != 0 {
		t.Errorf("%v allocations for a run", n)
	}
}
