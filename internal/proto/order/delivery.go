// SPDX-License-Identifier: Apache-2.0

package order

import (
	"encoding/binary"
	"time"

	"evensong/internal/proto/buf"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/prefetch"
	"evensong/internal/proto/ring"
	"evensong/internal/proto/seq"
)

// cursor reads the messages of one ring in order. It points at a piece of a packet; everything before it is complete.
type cursor struct {
	r     *ring.Machine
	pos   seq.Num // packets up to here are complete
	off   int     // bytes of packet pos+1 that are done with
	index uint32  // bytes of packet pos+1 that are complete
	parts map[uint32]part
	pool  *buf.Pool
	// By sender, for delivery after holes: the count of its last packet that the cursor has passed.
	counts []uint64
	// By sender: when its last new packet arrived, also through recovery.
	arrivals []time.Duration

	preview preview
}

// part is a message of want bytes that has arrived in part.
type part struct {
	buf  *buf.Buffer
	want int
}

func newCursor(r *ring.Machine, members int, pool *buf.Pool) cursor {
	return cursor{
		r: r, pool: pool, parts: map[uint32]part{}, counts: make([]uint64, members),
		arrivals: make([]time.Duration, members), preview: preview{parts: map[uint32]previewPart{}},
	}
}

func partKey(sender uint16, stream uint8) uint32 { return uint32(sender)<<8 | uint32(stream) }

// join adds a piece to its message. If the piece was the last one, join returns the message and its buffer, both valid
// until Effects.Reset. For a piece without a beginning, or beyond the message's announced length, ok is false.
func (c *cursor) join(sender uint16, p *packet.Piece, fx *Effects) (whole []byte, in *buf.Buffer, ok bool) {
	key := partKey(sender, p.Stream)
	if p.First {
		c.drop(key)
		want := int(binary.LittleEndian.Uint32(p.Bytes))
		if want > packet.MaxMessage || want < len(p.Bytes)-4 {
			return nil, nil, false
		}
		// The length is only a claim so far. A longer message grows as it arrives.
		a := part{c.pool.Get(min(want, buf.MaxPooled)), want}
		a.buf.Bytes = append(a.buf.Bytes, p.Bytes[4:]...)
		c.parts[key] = a
		return nil, nil, true
	}
	a, ok := c.parts[key]
	if !ok || len(a.buf.Bytes)+len(p.Bytes) > a.want {
		c.drop(key)
		return nil, nil, false
	}
	a.buf.Bytes = appendPiece(a.buf.Bytes, p.Bytes, a.want)
	if !p.Last {
		return nil, nil, true
	}
	delete(c.parts, key)
	fx.buffers = append(fx.buffers, a.buf)
	return a.buf.Bytes, a.buf, len(a.buf.Bytes) == a.want
}

// appendPiece appends a piece to a message whose sender has announced the length want. A long message grows in a few
// steps, because the token waits during each reallocation.
func appendPiece(message, piece []byte, want int) []byte {
	const factor = 8
	n := len(message) + len(piece)
	if n > cap(message) && n > buf.MaxPooled {
		message = append(make([]byte, 0, min(factor*n, want)), message...)
	}
	return append(message, piece...)
}

// drop ends a message that has arrived in part.
func (c *cursor) drop(key uint32) {
	if a, ok := c.parts[key]; ok {
		a.buf.Release()
		delete(c.parts, key)
	}
}

// dropAll drops all incomplete messages.
func (c *cursor) dropAll() {
	for key := range c.parts {
		c.drop(key)
	}
}

// forget drops the incomplete messages of one sender.
func (c *cursor) forget(sender uint16) {
	for key := range c.parts {
		if uint16(key>>8) == sender {
			c.drop(key)
		}
	}
}

// message delivers one message of the current configuration. in is its buffer if it arrived in parts.
func (m *Machine) message(p *ring.Packet, index uint32, service evs.Service, payload []byte, in *buf.Buffer, fx *Effects) {
	m.stats.Delivered++
	fx.Events = append(fx.Events, Event{})
	e := &fx.Events[len(fx.Events)-1] // in place: see packet.Piece.Take
	e.Kind = Deliver
	msg := &e.Message
	msg.Sender, msg.Seq, msg.Index, msg.Service, msg.Payload, msg.Buffer = int(p.Sender), p.Seq, index, service, payload, in
	msg.ArrivedBy = m.cursor.arrivals[p.Sender]
	if m.cfg.Trace {
		m.traceDeliver(msg, fx)
	}
}

// Deliver delivers one batch of ready messages and reports whether there were any. The owner consumes the events and
// calls it again until it returns false. Only datagrams may come in between, so the token never waits for deliveries.
func (m *Machine) Deliver(fx *Effects) bool {
	if !m.more {
		return false
	}
	if m.more = !m.deliverSome(&m.cursor, m.ring.Stable(), fx); !m.more {
		m.ring.Discard(min(m.cursor.pos, m.ring.Stable()))
	}
	return true
}

// More reports whether Deliver would return true.
func (m *Machine) More() bool { return m.more }

// Received returns the position of the last packet of the current ring that has arrived without a gap.
func (m *Machine) Received() seq.Num {
	if m.ring == nil {
		return 0
	}
	return m.ring.ARU()
}

// Delivered returns the position up to which the events have all messages.
func (m *Machine) Delivered() seq.Num { return m.cursor.pos }

// deliverAll delivers all messages that are ready, before an event that must come after them.
func (m *Machine) deliverAll(fx *Effects) {
	if m.more {
		m.more = false
		m.deliver(&m.cursor, m.ring.Stable(), fx)
	}
}

// deliver delivers all messages that are ready: Agreed after all messages before them, Safe up to the line stable
// (ring.md, step 10). It stops at a gap, and at a Safe message that is not stable yet, because no message may overtake
// that one.
func (m *Machine) deliver(c *cursor, stable seq.Num, fx *Effects) {
	for !m.deliverSome(c, stable, fx) {
	}
}

// portion is how many packets are prefetched, and then delivered, together: some 12 KB. They are still in the
// processor's caches when the layers above read them.
const portion = 8

// deliverSome is deliver for at most one portion. It reports whether nothing is left to deliver.
func (m *Machine) deliverSome(c *cursor, stable seq.Num, fx *Effects) bool {
	first, last := c.pos+1, min(c.pos+portion, c.r.ARU())
	var piece packet.Piece
	for c.pos < c.r.ARU() {
		if c.pos == last {
			return false
		}
		p := c.r.Packet(c.pos + 1)
		pieces := p.Pieces()
		for c.off < len(pieces) {
			rest := piece.Take(pieces[c.off:])
			if !piece.Recovery && m.isNew(c) {
				return true // the sender has installed the ring, but this member has not
			}
			if piece.Last && piece.Service == evs.Safe && p.Seq > stable {
				return true
			}
			m.take(c, p, &piece, fx)
			c.off = len(pieces) - len(rest)
		}
		c.pos, c.off, c.index = c.pos+1, 0, 0
		m.stats.Packets++
		c.counts[p.Sender] = p.Count
		if c.pos == first { // it has just arrived, if it closed a gap
			c.fetch(last)
		}
	}
	return true
}

// fetch prefetches the contents of the packets up to last, which exist. Packets that waited after a gap have left the
// processor's caches. Without prefetch, each read would wait for memory.
func (c *cursor) fetch(last seq.Num) {
	for n := c.pos + 1; n <= last; n++ {
		prefetch.Read(c.r.Packet(n).Pieces())
	}
}

// isNew reports whether c reads the ring of an attempt.
func (m *Machine) isNew(c *cursor) bool { return m.next != nil && c == &m.next.cursor }

// take handles the piece at the cursor.
func (m *Machine) take(c *cursor, p *ring.Packet, piece *packet.Piece, fx *Effects) {
	whole := piece.Bytes
	var in *buf.Buffer
	early := false
	if piece.First && piece.Last {
		early = p.Early && piece.Service <= evs.Reliable
	} else {
		var ok bool
		if whole, in, ok = c.join(p.Sender, piece, fx); !ok {
			m.drop(DropFragment)
			if piece.Last && !piece.Recovery {
				c.index++
			}
			return
		}
	}
	if !piece.Last {
		if piece.First && piece.Recovery && m.next != nil {
			m.begun(piece.Bytes[4:]) // after the length
		}
		return
	}
	if piece.Recovery {
		if m.next != nil {
			m.unwrap(whole, fx)
		}
		return
	}
	if !early {
		m.message(p, c.index, piece.Service, whole, in, fx)
	}
	c.index++
}

// mayBeEarly reports whether pieces contain a message for deliverEarly. It reads them in the datagram, which is in the
// processor's caches after the checksum.
func mayBeEarly(pieces []byte) bool {
	var p packet.Piece
	for len(pieces) > 0 {
		if pieces = p.Take(pieces); p.Service <= evs.Reliable && p.First && p.Last && !p.Recovery {
			return true
		}
	}
	return false
}

// deliverEarly delivers the whole Reliable and Unreliable messages of a packet that has arrived before an earlier one.
// The packet is marked, so that the cursor later skips them. EVS-10 defines what recovery must do for them.
//
// FIFO and Causal messages wait for their place in the order. To deliver them early would save 0.1 ms at low rates and
// nothing under load. It would need separate numbers, repair, flow control and a stable line, and recovery would have
// to join both orders.
func (m *Machine) deliverEarly(c *cursor, p *ring.Packet, fx *Effects) {
	if p.Early || p.Seq <= c.pos+1 {
		return
	}
	p.Early = true
	var index uint32
	for rest := p.Pieces(); len(rest) > 0; {
		var piece packet.Piece
		rest = piece.Take(rest)
		if piece.Recovery {
			continue
		}
		if piece.First && piece.Last && piece.Service <= evs.Reliable {
			m.message(p, index, piece.Service, piece.Bytes, nil, fx)
			m.stats.Early++
		}
		if piece.Last {
			index++
		}
	}
}

// deliverRest delivers, in the transitional configuration, the remaining messages of the old ring. The rules are those
// of recovery.md, step 6 (c):
//
//   - all messages up to the first hole
//   - after it, Causal, Agreed and Safe only from members of the obligation set, because others might depend on
//     missing messages
//   - FIFO of other members until a message of that sender is missing or was left out
//   - every whole Reliable message
func (m *Machine) deliverRest(c *cursor, obligation packet.Bits, fx *Effects) {
	m.deliver(c, c.r.High(), fx)
	if c.pos < c.r.ARU() {
		panic("order: delivery stopped in a transitional configuration without a hole")
	}
	left := make([]bool, len(c.counts)) // something of this sender is missing or was left out
	for n := c.pos + 1; n <= c.r.High(); n++ {
		p := c.r.Packet(n)
		if p == nil {
			continue
		}
		s := p.Sender
		if p.Count != c.counts[s]+1 {
			left[s] = true
			c.forget(s)
		}
		c.counts[s] = p.Count
		owed := obligation.Has(int(s))
		var index uint32
		for rest := p.Pieces(); len(rest) > 0; {
			var piece packet.Piece
			rest = piece.Take(rest)
			whole, in, ok := piece.Bytes, (*buf.Buffer)(nil), true
			if !piece.First || !piece.Last {
				whole, in, ok = c.join(s, &piece, fx)
			}
			if !piece.Last || piece.Recovery {
				continue
			}
			early := p.Early && piece.First && piece.Last && piece.Service <= evs.Reliable
			switch {
			case early:
			case !ok:
				left[s] = true
			case piece.Service <= evs.Reliable, owed, piece.Service == evs.FIFO && !left[s]:
				m.message(p, index, piece.Service, whole, in, fx)
				fx.Events[len(fx.Events)-1].Message.BehindHole = true
				m.stats.BehindHole++
			default:
				left[s] = true
				m.stats.Withheld++
			}
			index++
		}
	}
}
