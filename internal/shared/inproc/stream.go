// SPDX-License-Identifier: Apache-2.0

package inproc

import "sync/atomic"

// The buffer of a stream doubles from leastBytes to mostBytes, the size of the daemon's buffer for a Unix socket. Then
// the writer must wait.
const (
	leastBytes = 4 << 10
	mostBytes  = 256 << 10
)

// stream is a ring buffer for one writer and one reader. It has no lock, so neither can delay the other.
type stream struct {
	// buf has byte i of the stream at the index i modulo its length. The writer stores a larger buffer before it raises
	// written, and never writes to the old buffer again.
	buf           atomic.Pointer[[]byte]
	written, read atomic.Uint64 // bytes since the start
	full          atomic.Bool   // the writer waits for room
}

// write appends as many bytes as fit, and returns their number. If some remain, a later discard reports room.
func (s *stream) write(b []byte) int {
	n := s.fill(b)
	if n < len(b) {
		s.full.Store(true)
		n += s.fill(b[n:]) // the reader may have made room before it could see full
	}
	return n
}

// fill appends as many bytes as fit, and returns their number.
func (s *stream) fill(b []byte) int {
	read, written := s.read.Load(), s.written.Load()
	used := int(written - read)
	buf := s.grow(read, written, used+len(b))
	b = b[:min(len(b), len(buf)-used)]
	place(buf, written, b)
	s.written.Store(written + uint64(len(b)))
	return len(b)
}

// grow returns a buffer that has the unread bytes, and the wanted size if the bound permits.
func (s *stream) grow(read, written uint64, wanted int) []byte {
	var old []byte
	if p := s.buf.Load(); p != nil {
		old = *p
	}
	size := max(len(old), leastBytes)
	for size < min(wanted, mostBytes) {
		size *= 2
	}
	if size == len(old) {
		return old
	}
	buf := make([]byte, size)
	for read < written {
		part := span(old, read, written)
		place(buf, read, part)
		read += uint64(len(part))
	}
	s.buf.Store(&buf)
	return buf
}

// place copies b into buf at an offset of the stream.
func place(buf []byte, at uint64, b []byte) {
	n := copy(buf[at&uint64(len(buf)-1):], b)
	copy(buf, b[n:])
}

// span returns the bytes between two offsets of the stream. It stops where the buffer wraps around.
func span(buf []byte, from, to uint64) []byte {
	b := buf[from&uint64(len(buf)-1):]
	n := min(len(b), int(to-from))
	return b[:n:n]
}

// peek returns the next unread bytes. It is empty only if there are none. The bytes are valid until discard.
func (s *stream) peek() []byte {
	read, written := s.read.Load(), s.written.Load()
	if read == written {
		return nil
	}
	return span(*s.buf.Load(), read, written)
}

// discard counts bytes as read, and reports whether the writer waits for room.
func (s *stream) discard(n int) (wake bool) {
	s.read.Add(uint64(n))
	return s.full.Load() && s.full.Swap(false)
}
