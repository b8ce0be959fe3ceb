// SPDX-License-Identifier: Apache-2.0

// Package udptest tests a network with UDP packets, without a daemon. It shows whether an address works, also by
// multicast, and how many packets get lost, like the Spread toolkit's programs spsend and sprecv. Each packet has a
// number and a checksum, so the receiver also counts duplicated, reordered and corrupted packets.
package udptest

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

// A packet, in network byte order:
//
//	+0  magic 4   +4  checksum 4: CRC-32C of the rest   +8  run 8   +16 number 8   +24 total 8
//	+32 filling: byte i is the low byte of number plus i
//
// Run identifies one start of the sender. Numbers count from 1. Total is the number of packets. A packet with a higher
// number marks the end, and is sent several times.
const (
	magic     = 0x45565330 // "EVS0"
	headBytes = 32

	// MinBytes and MaxBytes are the size of the header and the limit of UDP.
	MinBytes = headBytes
	MaxBytes = 65507
)

type packet struct{ run, number, total uint64 }

// last reports whether the packet marks the end.
func (p packet) last() bool { return p.number > p.total }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encode writes the packet to buf, which has at least MinBytes.
func (p packet) encode(buf []byte) {
	be := binary.BigEndian
	be.PutUint32(buf, magic)
	be.PutUint64(buf[8:], p.run)
	be.PutUint64(buf[16:], p.number)
	be.PutUint64(buf[24:], p.total)
	for i := range buf[headBytes:] {
		buf[headBytes+i] = byte(p.number) + byte(i)
	}
	be.PutUint32(buf[4:], crc32.Checksum(buf[8:], castagnoli))
}

var errForeign = errors.New("not a packet from evensong bench link")
var errCorrupt = errors.New("the checksum is wrong")

// decode parses a packet from the network. errForeign means that another program sent it, and errCorrupt that the
// checksum is wrong.
func decode(buf []byte) (packet, error) {
	be := binary.BigEndian
	if len(buf) < headBytes || be.Uint32(buf) != magic {
		return packet{}, errForeign
	}
	if crc32.Checksum(buf[8:], castagnoli) != be.Uint32(buf[4:]) {
		return packet{}, errCorrupt
	}
	p := packet{be.Uint64(buf[8:]), be.Uint64(buf[16:]), be.Uint64(buf[24:])}
	if p.number == 0 || p.total == 0 || p.total > MaxCount || p.number > p.total+1 {
		return packet{}, fmt.Errorf("%w: number %d of %d", errForeign, p.number, p.total)
	}
	return p, nil
}

// MaxCount limits the packets of one run, and so the receiver's memory. It needs a bit for each packet, 12.5 MB.
const MaxCount = 100_000_000

// tally counts the packets of one run.
type tally struct {
	total     uint64
	seen      []uint64 // a bit per number, grown as numbers arrive
	highest   uint64
	received  uint64
	duplicate uint64
	reordered uint64
}

// note counts a packet that is not the last one.
func (t *tally) note(p packet) {
	t.total = p.total
	word, bit := (p.number-1)/64, uint64(1)<<((p.number-1)%64)
	if word >= uint64(len(t.seen)) {
		t.seen = append(t.seen, make([]uint64, word+1-uint64(len(t.seen)))...)
	}
	if t.seen[word]&bit != 0 {
		t.duplicate++
		return
	}
	t.seen[word] |= bit
	t.received++
	if p.number < t.highest {
		t.reordered++
	} else {
		t.highest = p.number
	}
}

// missed returns the number of missing packets. Until the sender has ended, it counts only up to the highest number.
func (t *tally) missed(ended bool) uint64 {
	if ended {
		return t.total - t.received
	}
	return t.highest - t.received
}
