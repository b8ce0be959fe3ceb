// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"encoding/binary"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/evs"
)

const (
	// ChunkBytes is the largest piece of a snapshot. It is small, because updates wait behind it on a narrow link.
	// With its header, a chunk fits into an allocation of 16 KiB.
	ChunkBytes = 16_000
	// MaxSummaryBytes bounds the program's description of its state, which each member sends in each view.
	MaxSummaryBytes = 1 << 10

	magic       = 0x45535401 // "EST" and the version
	headerBytes = 46
)

type kind uint8

const (
	kindStatus    kind = iota + 1 // a member describes its state at the start of the view
	kindChoice                    // the state of the member with the rank index wins
	kindBegin                     // the donor takes a snapshot at this place in the order
	kindChunk                     // a piece of the snapshot
	kindAck                       // the receiver has index chunks
	kindKeepalive                 // the donor makes progress
	kindAbort                     // the donor cannot save its state
)

type flags uint8

const (
	flagHolder flags = 1 << iota
	flagTouched
	flagMissed
	flagSending
	flagReceiving
	flagLast
	flagExtension
	flagOutdated // the summary in a status is that of an earlier view
)

// All kinds of messages share one big-endian layout. Fields that a kind does not use are zero.
//
//	| magic 4 | kind 1 | flags 1 | view 12 | applied 8 | digest 8 | stream 8 | index 4 | body |
type message struct {
	kind    kind
	flags   flags
	view    evs.ViewID
	history history
	stream  digest // the stream's identifier; in a status, its trail
	index   uint32
	body    []byte
}

func (msg message) has(f flags) bool { return msg.flags&f != 0 }

func (msg message) encode() []byte {
	b := binary.BigEndian.AppendUint32(make([]byte, 0, headerBytes+len(msg.body)), magic)
	b = append(b, byte(msg.kind), byte(msg.flags))
	for _, n := range msg.view {
		b = binary.BigEndian.AppendUint32(b, n)
	}
	b = binary.BigEndian.AppendUint64(b, msg.history.applied)
	b = binary.BigEndian.AppendUint64(b, uint64(msg.history.digest))
	b = binary.BigEndian.AppendUint64(b, uint64(msg.stream))
	b = binary.BigEndian.AppendUint32(b, msg.index)
	return append(b, msg.body...)
}

// parse decodes a message, whose body then refers to data.
func parse(data []byte) (msg message, ok bool) {
	r := binfmt.Reader{Rest: data}
	if len(data) < headerBytes || r.Uint32() != magic {
		return msg, false
	}
	msg.kind, msg.flags = kind(r.Byte()), flags(r.Byte())
	msg.view = evs.ViewID{r.Uint32(), r.Uint32(), r.Uint32()}
	msg.history = history{applied: r.Uint64(), digest: digest(r.Uint64())}
	msg.stream, msg.index = digest(r.Uint64()), r.Uint32()
	msg.body = r.Rest
	switch msg.kind {
	case kindStatus, kindAbort:
		return msg, len(msg.body) <= MaxSummaryBytes
	case kindChunk:
		return msg, len(msg.body) <= ChunkBytes
	case kindChoice, kindBegin, kindAck, kindKeepalive:
		return msg, len(msg.body) == 0
	}
	return msg, false
}
