// SPDX-License-Identifier: Apache-2.0

// Package buf has the reference-counted buffers of a daemon.
//
// Memory is used again when the last reference to its Buffer is released. There is no other rule. Get returns a buffer
// with one reference. Code that keeps a buffer beyond the holder of that reference adds its own with Retain.
//
// Buffers belong to the goroutine that owns their Pool.
package buf

import "math/bits"

// Buffer is memory with a reference count.
type Buffer struct {
	Bytes   []byte // the used part
	pool    *Pool
	refs    int
	charged int // part of Pool.charged
}

// Retain adds a reference.
func (b *Buffer) Retain() { b.refs++ }

// Shared reports whether there are several references.
func (b *Buffer) Shared() bool { return b.refs > 1 }

// Charge counts the memory of b in Pool.Charged until b is free.
func (b *Buffer) Charge() {
	if b.charged == 0 {
		b.charged = cap(b.Bytes)
		b.pool.charged += b.charged
	}
}

// Release removes a reference. After the last one, the pool can lend the memory again.
func (b *Buffer) Release() {
	b.refs--
	switch {
	case b.refs > 0:
		return
	case b.refs < 0:
		panic("buf: a buffer was released too often")
	}
	p := b.pool
	p.lent--
	p.charged -= b.charged
	b.charged = 0
	if p.Overwrite {
		all := b.Bytes[:cap(b.Bytes)]
		for n := copy(all, []byte{garbage}); n < len(all); n *= 2 {
			copy(all[n:], all[:n]) // faster than byte by byte
		}
	}
	c, size := classOf(cap(b.Bytes))
	if cap(b.Bytes) != size {
		return
	}
	if p.free+size > maxFree {
		p.Trim()
	}
	if p.free+size <= maxFree {
		p.free += size
		p.classes[c].free = append(p.classes[c].free, b)
	}
}

const (
	maxFree   = 32 << 20 // bytes that a pool keeps for later
	leastBits = 8        // the smallest buffer has 256 bytes
	numSizes  = 21
	garbage   = 0xDB
)

// MaxPooled is the size of the largest buffers that a pool keeps. It holds any frame of a client, and the largest
// message of a client by default.
const MaxPooled = 160 << 10

// classOf returns the class for n bytes and the size of its buffers: a power of two, the middle between two of them, or
// MaxPooled.
func classOf(n int) (class, size int) {
	k := bits.Len(uint(max(n, 1<<leastBits)-1)) - leastBits
	class, size = 2*k, 1<<(k+leastBits)
	switch {
	case class >= numSizes-1:
		return numSizes - 1, MaxPooled
	case k > 0 && n <= size/4*3:
		return class - 1, size / 4 * 3
	}
	return class, size
}

// Pool lends buffers, and keeps free ones for reuse. The zero Pool is ready to use.
type Pool struct {
	// Overwrite fills free memory with garbage, so that tests notice a buffer that was released too early.
	Overwrite bool

	classes [numSizes]struct {
		free  []*Buffer // the last used is the last
		least int       // the fewest that were free since the last Trim
	}
	free    int // bytes in classes
	lent    int
	charged int
}

// Get returns an empty buffer for n bytes, with one reference. A nil Pool lends new memory.
func (p *Pool) Get(n int) *Buffer {
	if p == nil {
		p = new(Pool)
	}
	p.lent++
	i, size := classOf(n)
	c := &p.classes[i]
	k := len(c.free) - 1
	if k < 0 || n > size {
		return &Buffer{Bytes: make([]byte, 0, max(n, size)), pool: p, refs: 1}
	}
	b := c.free[k]
	c.free[k] = nil
	c.free = c.free[:k]
	c.least = min(c.least, k)
	p.free -= size
	b.Bytes, b.refs = b.Bytes[:0], 1
	return b
}

// Adopt returns a buffer with one reference, whose bytes are b. Nothing else may use their memory afterwards.
func (p *Pool) Adopt(b []byte) *Buffer {
	p.lent++
	return &Buffer{Bytes: b, pool: p, refs: 1}
}

// Trim drops the free buffers that were not needed since the last Trim.
func (p *Pool) Trim() {
	for i := range p.classes {
		c := &p.classes[i]
		for _, b := range c.free[:c.least] {
			p.free -= cap(b.Bytes)
		}
		n := copy(c.free, c.free[c.least:])
		clear(c.free[n:])
		c.free, c.least = c.free[:n], n
	}
}

// Lent returns the number of buffers in use.
func (p *Pool) Lent() int { return p.lent }

// Charged returns the memory of the charged buffers. Each counts once, however many references it has.
func (p *Pool) Charged() int { return p.charged }
