// SPDX-License-Identifier: Apache-2.0

package packet

import (
	"encoding/binary"

	"evensong/internal/proto/evs"
)

// DirectSize is the length of a direct packet's body, which is an evs.Direct.
//
//	+0  ring sequence 8 · ring representative 8
//	+16 number 8
//	+24 sender 2 · verb 1
const DirectSize = 27

// AppendDirect appends d's body to b.
func AppendDirect(b []byte, d evs.Direct) []byte {
	le := binary.LittleEndian
	b = le.AppendUint64(b, d.Ring.Seq)
	b = le.AppendUint64(b, uint64(d.Ring.Rep))
	b = le.AppendUint64(b, d.Number)
	return append(le.AppendUint16(b, d.Sender), byte(d.Verb))
}

// ParseDirect reads a direct packet's body.
func ParseDirect(body []byte) (evs.Direct, error) {
	if len(body) != DirectSize || evs.Verb(body[26]) < evs.VerbHold || evs.Verb(body[26]) > evs.VerbHere {
		return evs.Direct{}, ErrBody
	}
	le := binary.LittleEndian
	return evs.Direct{
		Ring:   evs.RingID{Seq: le.Uint64(body), Rep: evs.Incarnation(le.Uint64(body[8:]))},
		Number: le.Uint64(body[16:]), Sender: le.Uint16(body[24:]), Verb: evs.Verb(body[26]),
	}, nil
}
