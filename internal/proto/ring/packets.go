// SPDX-License-Identifier: Apache-2.0

package ring

import (
	"evensong/internal/proto/buf"
	"evensong/internal/proto/packet"
	"evensong/internal/proto/seq"
)

// Packet is one packet that a ring holds. Buf is the whole datagram with its headers, ready for a retransmission.
// Packets lie in the window by value, so that the ring reads them in the order of their addresses.
type Packet struct {
	Seq    seq.Num
	Visit  uint64
	Count  uint64
	Sender uint16
	Filler uint8 // padding at the end of Buf, in bytes
	Early  bool  // order has delivered its Reliable and Unreliable messages ahead of a gap
	Buf    []byte
	in     *buf.Buffer // has Buf
}

// Pieces returns the well-formed pieces of the packet.
func (p *Packet) Pieces() []byte { return p.Buf[packet.DataOffset : len(p.Buf)-int(p.Filler)] }

// Describe sets everything but the buffer from d.
func (p *Packet) Describe(d *packet.Data) {
	p.Seq, p.Visit, p.Count, p.Sender, p.Filler, p.Early = d.Seq, d.Visit, d.Count, d.Sender, d.Filler, false
}

// Pool lends the memory of packets. Effects of the present input may refer to a returned packet, so its buffer is
// released only by Settle. A daemon has one Pool, and settles it at the start of every input.
type Pool struct {
	memory   *buf.Pool
	returned []*buf.Buffer
}

// NewPool returns a pool that takes its buffers from memory. Nil means memory of its own.
func NewPool(memory *buf.Pool) *Pool {
	if memory == nil {
		memory = new(buf.Pool)
	}
	return &Pool{memory: memory}
}

// Get returns a packet with an empty buffer for at least n bytes.
func (p *Pool) Get(n int) Packet {
	b := p.memory.Get(n)
	return Packet{Buf: b.Bytes, in: b}
}

// In returns a packet for datagram b, which stays in its buffer. Nothing is ever written behind b.
func (p *Pool) In(room *buf.Buffer, b []byte) Packet {
	room.Retain()
	return Packet{Buf: b[:len(b):len(b)], in: room}
}

// Put returns the memory of a packet.
func (p *Pool) Put(q *Packet) { p.returned = append(p.returned, q.in) }

// Settle releases the buffers of returned packets.
func (p *Pool) Settle() {
	for i, b := range p.returned {
		b.Release()
		p.returned[i] = nil
	}
	p.returned = p.returned[:0]
}
