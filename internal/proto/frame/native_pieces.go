// SPDX-License-Identifier: Apache-2.0

package frame

import (
	"encoding/binary"
	"slices"
)

// A body longer than NativeFragment is sent in pieces (evensong-protocol 3). The first frame has the type of the body
// and the flag that more follows. It begins with the length of the whole body in four bytes. The next frames have type
// PIECE. The last one has no flag.

// beginNative starts a frame. The caller appends the body and calls endNative.
func beginNative(dst []byte, t NativeType) []byte {
	h := NativeHeader{Type: t}
	return h.Append(dst)
}

// NativeSize returns the size of a body of n bytes on the wire, including headers.
func NativeSize(n int) int {
	if n <= NativeFragment {
		return NativeHeaderSize + n
	}
	n += 4
	return n + (n+NativeFragment-1)/NativeFragment*NativeHeaderSize
}

// endNative completes the frame that begins at dst[at:]. It splits a long body into pieces in place, for which dst
// grows to NativeSize. stream is the number of the pieces. A body that fits one frame does not use it.
func endNative(dst []byte, at int, stream uint16) []byte {
	t, n := NativeType(dst[at+4]), len(dst)-at-NativeHeaderSize
	if n <= NativeFragment {
		binary.LittleEndian.PutUint32(dst[at:], uint32(n))
		return dst
	}
	first := NativeFragment - 4 // bytes of the body in the first frame
	body := at + NativeHeaderSize
	pieces := (n - first + NativeFragment - 1) / NativeFragment
	dst = append(dst, make([]byte, 4+pieces*NativeHeaderSize)...)
	// Pieces move towards the end, so start with the last one.
	for i := pieces - 1; i >= 0; i-- {
		from := body + first + i*NativeFragment
		size := min(NativeFragment, n-first-i*NativeFragment)
		to := body + NativeFragment + i*(NativeHeaderSize+NativeFragment)
		copy(dst[to+NativeHeaderSize:], dst[from:from+size])
		h := NativeHeader{Length: size, Type: NativePiece, More: i < pieces-1, Stream: stream}
		h.Append(dst[:to])
	}
	copy(dst[body+4:body+NativeFragment], dst[body:body+first])
	binary.LittleEndian.PutUint32(dst[body:], uint32(n))
	h := NativeHeader{Length: NativeFragment, Type: t, More: true, Stream: stream}
	h.Append(dst[:at])
	return dst
}

// NativeAssembly reassembles bodies that arrive in pieces. The zero value with a Limit is ready to use. Its memory
// grows with the received bytes, not with a length in a header.
type NativeAssembly struct {
	// Limit is the maximum size of a body, and of all incomplete bodies together, in bytes.
	Limit int

	parts []nativePart
	bytes int // received, of all incomplete bodies
	want  int // announced, of all incomplete bodies
}

type nativePart struct {
	stream uint16
	t      NativeType
	want   int
	buf    []byte
}

// Bytes returns the memory of incomplete bodies.
func (a *NativeAssembly) Bytes() int { return a.bytes }

// Pending reports whether a body is incomplete.
func (a *NativeAssembly) Pending() bool { return len(a.parts) > 0 }

// Drop discards incomplete bodies.
func (a *NativeAssembly) Drop() { a.parts, a.bytes, a.want = nil, 0, 0 }

// Add handles the next frame. Its header has passed ParseNativeHeader, and its body is complete. If done is true, whole
// is a complete body of type t. It is body itself if it arrived in one frame. Otherwise the caller owns its memory.
// After a fault, close the connection.
func (a *NativeAssembly) Add(h NativeHeader, body []byte) (t NativeType, whole []byte, done bool, fault NativeFault) {
	if h.Stream == 0 {
		if len(body) > a.Limit {
			return h.Type, nil, false, NativeFaultTooLong
		}
		return h.Type, body, true, NativeFine
	}
	i := 0
	for i < len(a.parts) && a.parts[i].stream != h.Stream {
		i++
	}
	if h.Type != NativePiece {
		if len(body) < 4 {
			return h.Type, nil, false, NativeFaultShort
		}
		want := binary.LittleEndian.Uint32(body)
		switch {
		case i < len(a.parts):
			return h.Type, nil, false, NativeFaultStream
		case len(a.parts) == NativeStreams:
			return h.Type, nil, false, NativeFaultStreams
		case int64(a.want)+int64(want) > int64(a.Limit):
			return h.Type, nil, false, NativeFaultTooLong
		}
		a.parts = append(a.parts, nativePart{stream: h.Stream, t: h.Type, want: int(want)})
		a.want += int(want)
		body = body[4:]
	}
	if i == len(a.parts) {
		return h.Type, nil, false, NativeFaultStream
	}
	p := &a.parts[i]
	if len(p.buf)+len(body) > p.want || !h.More && len(p.buf)+len(body) < p.want {
		return h.Type, nil, false, NativeFaultPiece
	}
	p.buf = append(p.buf, body...)
	a.bytes += len(body)
	if h.More {
		return h.Type, nil, false, NativeFine
	}
	t, whole = p.t, p.buf
	a.bytes -= p.want
	a.want -= p.want
	a.parts = slices.Delete(a.parts, i, i+1)
	return t, whole, true, NativeFine
}
