// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"cmp"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"evensong/internal/proto/buf"
	"evensong/internal/server/transport"
)

const (
	// chunkBytes is the size of the largest read. It holds an incomplete frame and a further one.
	chunkBytes = 128 << 10
	// furtherReads is how often one Receive continues to read streams that had more than a chunk.
	furtherReads = 8
	// minLentBytes is the length from which the receiver of datagrams may keep their buffer, and maxLent the number of
	// such buffers. Otherwise it copies them.
	minLentBytes = chunkBytes / 4
	maxLent      = 48
)

// A Receiver gets the input of a transport.
type Receiver interface {
	// HandleDatagrams borrows the datagrams of one stream. It reports whether one of them was valid, which admits a
	// stream without TLS (STR-14).
	HandleDatagrams([]transport.Datagram) (isValid bool)
	// HandleRefusal learns of a refused dial (STR-10).
	HandleRefusal(netip.AddrPort)
}

// receiver is the receiving part of a Transport.
type receiver struct {
	admitted atomic.Int32 // streams

	// Other goroutines post these for the owner.
	hasMail  atomic.Bool
	mu       sync.Mutex
	ready    []*inbound // their inboxes have frames
	refusals []netip.AddrPort

	// These belong to the owner.
	poller    *poller // nil: goroutines read all streams
	pool      buf.Pool
	taken     []*inbound // memory for ready
	batches   []batch
	datagrams []transport.Datagram
}

// A batch has complete frames of one stream.
type batch struct {
	in      *inbound
	frames  []byte
	arrived int64       // when the last of them reached the host, in Unix nanoseconds
	room    *buf.Buffer // holds the frames; nil: an inbox does
	hasMore bool        // the owner must read the stream again
}

func (t *Transport) postReady(in *inbound) {
	t.mu.Lock()
	t.ready = append(t.ready, in)
	t.mu.Unlock()
	t.wake()
}

func (t *Transport) postRefusal(at netip.AddrPort) {
	t.mu.Lock()
	if len(t.refusals) < maxLinks {
		t.refusals = append(t.refusals, at)
	}
	t.mu.Unlock()
	t.wake()
}

func (t *Transport) wake() {
	if !t.hasMail.Swap(true) {
		t.cfg.Wake()
	}
}

// HasWoken reports whether the transport has called Wake since the last Receive.
func (t *Transport) HasWoken() bool { return t.hasMail.Load() }

// Receive passes on the datagrams that have arrived, and then the refusals. It merges the streams by the times of
// arrival, because a token that overtakes data requests it again (STR-9).
func (t *Transport) Receive(r Receiver) {
	batches := t.poll(t.batches[:0])
	var refusals []netip.AddrPort
	if t.hasMail.Load() {
		t.hasMail.Store(false)
		t.mu.Lock()
		t.taken, t.ready = t.ready, t.taken[:0]
		refusals, t.refusals = t.refusals, nil
		t.mu.Unlock()
		for _, in := range t.taken {
			batches = append(batches, in.take())
		}
		clear(t.taken)
	}
	byArrival := func(a, b batch) int { return cmp.Compare(a.arrived, b.arrived) }
	slices.SortStableFunc(batches, byArrival)
	reads := 0
	for i := 0; i < len(batches); i++ {
		b := batches[i]
		t.deliver(b, r)
		switch {
		case !b.in.isAdmitted.Load(): // it has no TLS, so epoll reports its further bytes
		case b.hasMore && reads < furtherReads:
			reads++
			batches = append(batches, t.readSocket(b.in))
			slices.SortStableFunc(batches[i+1:], byArrival)
		case b.hasMore:
			t.postpone(b.in)
		}
	}
	clear(batches)
	t.batches = batches
	for _, at := range refusals {
		r.HandleRefusal(at)
	}
}

// deliver passes on a batch. It admits or closes a guest.
func (t *Transport) deliver(b batch, r Receiver) {
	in := b.in
	if b.room != nil {
		defer b.room.Release()
	}
	if !in.isAdmitted.Load() {
		n, count := firstFrames(b.frames, proofFrames-in.unproven)
		in.unproven += count
		isValid := t.pass(batch{in: in, frames: b.frames[:n], arrived: b.arrived}, r)
		if isValid {
			t.admit(in)
		} else if in.unproven == proofFrames {
			in.fail(errGuest)
		}
		b.frames = b.frames[n:]
	}
	if in.isAdmitted.Load() {
		t.pass(b, r)
	}
}

// pass gives the receiver the datagrams of a batch, and returns its result.
func (t *Transport) pass(b batch, r Receiver) (isValid bool) {
	d := transport.Datagram{From: b.in.from, Arrived: b.arrived}
	if len(b.frames) >= minLentBytes && t.pool.Lent() <= maxLent {
		d.Room = b.room
	}
	var long int
	t.datagrams, long = appendDatagrams(t.datagrams[:0], b.frames, d)
	if long > 0 {
		t.cfg.Stats.DropsTruncated.Add(uint64(long))
	}
	if len(t.datagrams) == 0 {
		return false
	}
	t.cfg.Stats.DatagramsIn.Add(uint64(len(t.datagrams)))
	t.cfg.Stats.BytesIn.Add(uint64(len(b.frames)))
	return r.HandleDatagrams(t.datagrams)
}
