// SPDX-License-Identifier: Apache-2.0

// Package ping measures the paths between daemons with few small datagrams: docs/wire/ping.md. It is pure: the caller
// sends the returned datagrams, and passes received ones to it.
package ping

import (
	"encoding/binary"
	"time"

	"evensong/internal/proto/crc32c"
	"evensong/internal/proto/packet"
)

const (
	// MinSize is the length of the shortest ping, in bytes.
	MinSize = 128

	version    = 1
	request    = 1
	answer     = 2
	nameOffset = 40
)

// message is a ping.
//
//	+0  'E' 'P' · version 1 · kind 1
//	+4  number 4 · cluster 8 · run 8
//	+24 request: length of the answer 4 · checksum 4
//	+32 answer: clock, in ns since 1970 8
//	+40 answer: length of the name 1 · name of the daemon
type message struct {
	kind    byte
	number  uint32
	cluster uint64
	run     uint64
	want    uint32
	clock   int64
	name    string
}

// Is reports whether a datagram between daemons is a ping.
func Is(b []byte) bool { return len(b) >= MinSize && b[0] == 'E' && b[1] == 'P' }

// encode returns the ping in so many bytes.
func (m *message) encode(size int) []byte {
	b := make([]byte, max(size, MinSize))
	le := binary.LittleEndian
	b[0], b[1], b[2], b[3] = 'E', 'P', version, m.kind
	le.PutUint32(b[4:], m.number)
	le.PutUint64(b[8:], m.cluster)
	le.PutUint64(b[16:], m.run)
	le.PutUint32(b[24:], m.want)
	le.PutUint64(b[32:], uint64(m.clock))
	b[nameOffset] = byte(copy(b[nameOffset+1:MinSize], m.name))
	le.PutUint32(b[28:], crc32c.Sum(b))
	return b
}

// decode checks a datagram. It must be writable.
func decode(b []byte) (m message, ok bool) {
	if !Is(b) || b[2] != version {
		return m, false
	}
	le := binary.LittleEndian
	sum := le.Uint32(b[28:])
	le.PutUint32(b[28:], 0)
	got := crc32c.Sum(b)
	le.PutUint32(b[28:], sum)
	end := nameOffset + 1 + int(b[nameOffset])
	if got != sum || end > MinSize {
		return m, false
	}
	return message{
		kind: b[3], number: le.Uint32(b[4:]), cluster: le.Uint64(b[8:]), run: le.Uint64(b[16:]), want: le.Uint32(b[24:]),
		clock: int64(le.Uint64(b[32:])), name: string(b[nameOffset+1 : end]),
	}, true
}

// Answer is the answer of a daemon to a request, or nil if b is not a request. It is never longer than the request, so
// that a forged sender's address gains an attacker nothing.
func Answer(b []byte, cluster, name string, clock time.Time) []byte {
	m, ok := decode(b)
	if !ok || m.kind != request {
		return nil
	}
	size := min(int(m.want), len(b))
	m.kind, m.cluster, m.want, m.clock, m.name = answer, packet.ClusterID(cluster), 0, clock.UnixNano(), name
	return m.encode(size)
}
