// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"encoding/binary"
	"math/bits"

	"evensong/internal/proto/evs"
)

// BaseDatagram is a length, with outer header, that every path carries without fragmentation. It is the space in a
// sealed packet of 1280 bytes, the least MTU of IPv6, after the headers of IPv6 and UDP.
const BaseDatagram = 1280 - 48 - SealRoom

// PartSize is the length of a part's header after the outer one.
const PartSize = 8

// maxParts is how many parts a datagram can have.
const maxParts = 255

// A datagram that may be too long for its path is sent in parts. Each part is a
// datagram (KindPart). The receiver reassembles the datagram and handles it like any other. IP could also fragment it,
// but many paths drop fragments.
//
//	+0 number 4: the same for all parts of one datagram
//	+4 stride 2: the length of each part's bytes except the last
//	+6 index 1 · count 1
//	+8 bytes
type part struct {
	number       uint32
	stride       int
	index, count int
	bytes        []byte
}

func parsePart(body []byte) (part, error) {
	if len(body) <= PartSize {
		return part{}, ErrBody
	}
	le := binary.LittleEndian
	p := part{number: le.Uint32(body), stride: int(le.Uint16(body[4:])), index: int(body[6]), count: int(body[7]), bytes: body[PartSize:]}
	last := p.index == p.count-1
	if p.count < 2 || p.index >= p.count || len(p.bytes) > p.stride || !last && len(p.bytes) < p.stride || (p.count-1)*p.stride+len(p.bytes) > MaxDatagram && last || (p.count-1)*p.stride >= MaxDatagram {
		return part{}, ErrBody
	}
	return p, nil
}

// Split divides b, a whole sealed packet, into sealed parts of at most most bytes each. They have their own memory.
func (s *Sealer) Split(b []byte, most int) [][]byte {
	stride := max(most-HeaderSize-PartSize, (len(b)+maxParts-1)/maxParts)
	count := (len(b) + stride - 1) / stride
	stride = (len(b) + count - 1) / count // equally long ones go through the system as one
	s.splits++
	parts := make([][]byte, 0, count)
	for i := range count {
		piece := b[i*stride : min((i+1)*stride, len(b))]
		p := make([]byte, HeaderSize, HeaderSize+PartSize+len(piece))
		p = binary.LittleEndian.AppendUint32(p, s.splits)
		p = binary.LittleEndian.AppendUint16(p, uint16(stride))
		p = append(append(p, byte(i), byte(count)), piece...)
		s.Seal(p, KindPart)
		parts = append(parts, p)
	}
	return parts
}

// Parts reassembles datagrams that come in parts. It keeps at most maxPartial of them; a new one replaces the oldest.
// The zero value is ready for use.
type Parts struct {
	partial []partial // the oldest first
}

const maxPartial = 64

// partial is a datagram of which parts have come.
type partial struct {
	sender        evs.Incarnation
	number        uint32
	stride, count int
	got           [(maxParts + 63) / 64]uint64
	size          int // of the whole, when the last part has come
	buf           []byte
}

// Take takes the body of a part. It returns the whole datagram, which is the caller's, when no part lacks; until then
// nil.
func (ps *Parts) Take(sender evs.Incarnation, body []byte) ([]byte, error) {
	p, err := parsePart(body)
	if err != nil {
		return nil, err
	}
	at := -1
	for i := range ps.partial {
		if q := &ps.partial[i]; q.sender == sender && q.number == p.number {
			at = i
		}
	}
	if at < 0 {
		if len(ps.partial) == maxPartial {
			ps.remove(0)
		}
		at = len(ps.partial)
		ps.partial = append(ps.partial, partial{sender: sender, number: p.number, stride: p.stride, count: p.count, buf: make([]byte, p.count*p.stride)})
	}
	q := &ps.partial[at]
	if q.stride != p.stride || q.count != p.count {
		return nil, ErrBody
	}
	q.got[p.index/64] |= 1 << (p.index % 64)
	copy(q.buf[p.index*p.stride:], p.bytes)
	if p.index == p.count-1 {
		q.size = p.index*p.stride + len(p.bytes)
	}
	n := 0
	for _, w := range q.got {
		n += bits.OnesCount64(w)
	}
	if n < q.count {
		return nil, nil
	}
	whole := q.buf[:q.size]
	ps.remove(at)
	return whole, nil
}

func (ps *Parts) remove(i int) {
	copy(ps.partial[i:], ps.partial[i+1:])
	k := len(ps.partial) - 1
	ps.partial[k] = partial{}
	ps.partial = ps.partial[:k]
}
