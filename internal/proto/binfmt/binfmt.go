// SPDX-License-Identifier: Apache-2.0

// Package binfmt reads fields of binary formats: big-endian numbers, and bytes with their length. Replicated data uses
// it for updates, for messages between replicas, and on disk.
package binfmt

import (
	"encoding/binary"
	"math/bits"
)

// Reader takes fields off the front of Rest. Once Rest is too short, it returns zeros.
type Reader struct {
	Rest  []byte
	Short bool
}

// Done reports whether all fields were there, and nothing is left.
func (r *Reader) Done() bool { return !r.Short && len(r.Rest) == 0 }

// Take is the next n bytes. They refer to Rest.
func (r *Reader) Take(n int) []byte {
	if r.Short || uint(n) > uint(len(r.Rest)) {
		r.Short = true
		return nil
	}
	b := r.Rest[:n:n]
	r.Rest = r.Rest[n:]
	return b
}

// Byte is the next byte.
func (r *Reader) Byte() byte {
	if b := r.Take(1); b != nil {
		return b[0]
	}
	return 0
}

// Uint16 is the next number of 2 bytes.
func (r *Reader) Uint16() uint16 {
	if b := r.Take(2); b != nil {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

// Uint32 is the next number of 4 bytes.
func (r *Reader) Uint32() uint32 {
	if b := r.Take(4); b != nil {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

// Uint64 is the next number of 8 bytes.
func (r *Reader) Uint64() uint64 {
	if b := r.Take(8); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

// Uvarint is the next number of variable length.
func (r *Reader) Uvarint() uint64 {
	if len(r.Rest) > 0 && r.Rest[0] < 0x80 && !r.Short { // the usual length
		n := r.Rest[0]
		r.Rest = r.Rest[1:]
		return uint64(n)
	}
	n, k := binary.Uvarint(r.Rest)
	if r.Short = r.Short || k <= 0; r.Short {
		return 0
	}
	r.Rest = r.Rest[k:]
	return n
}

// Name is the next name: its length in one byte, and its bytes.
func (r *Reader) Name() []byte { return r.Take(int(r.Byte())) }

// AppendName appends a name of at most 255 bytes.
func AppendName(b []byte, name string) []byte { return append(append(b, byte(len(name))), name...) }

// UvarintBytes returns the length of a number as a uvarint.
func UvarintBytes[N int | uint64](n N) int { return (bits.Len64(uint64(n)|1) + 6) / 7 }
