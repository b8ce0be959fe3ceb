// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"encoding/binary"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/seq"
)

// Ack says what its sender holds of a ring. Both positions only grow, so a copy that is late, doubled or overtaken
// says nothing wrong.
//
//	+0  ring sequence 8 · ring representative 8
//	+16 aru 8 · stable 8
//	+32 sender 2
type Ack struct {
	Ring   evs.RingID
	ARU    seq.Num // the sender has every packet up to here
	Stable seq.Num // the sender knows that every member has; at most ARU
	Sender uint16  // index in the ring
}

// AckSize is the length of an acknowledgment's body.
const AckSize = 34

// AppendAck appends a's body to b.
func AppendAck(b []byte, a Ack) []byte {
	le := binary.LittleEndian
	b = le.AppendUint64(b, a.Ring.Seq)
	b = le.AppendUint64(b, uint64(a.Ring.Rep))
	b = le.AppendUint64(b, uint64(a.ARU))
	b = le.AppendUint64(b, uint64(a.Stable))
	return le.AppendUint16(b, a.Sender)
}

// ParseAck reads an acknowledgment's body.
func ParseAck(body []byte) (Ack, error) {
	if len(body) != AckSize {
		return Ack{}, ErrBody
	}
	le := binary.LittleEndian
	a := Ack{
		Ring: evs.RingID{Seq: le.Uint64(body), Rep: evs.Incarnation(le.Uint64(body[8:]))},
		ARU:  seq.Num(le.Uint64(body[16:])), Stable: seq.Num(le.Uint64(body[24:])), Sender: le.Uint16(body[32:]),
	}
	if a.Stable > a.ARU {
		return Ack{}, ErrBody
	}
	return a, nil
}
