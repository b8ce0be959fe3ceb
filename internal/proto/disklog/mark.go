// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"fmt"
	"hash/crc32"
	"strings"

	"evensong/internal/proto/update"
)

// A Point identifies a sequence of operations. It counts operations and not entries, and has no position of the
// daemons' log. So neither batches nor imports change it.
type Point struct {
	Index   uint64 // number of operations
	Chain   uint64 // hash of all operations
	Version int    // of the machine's rules, after the last operation
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func mix(hash, value uint64) uint64 {
	hash = (hash ^ value) * 0x9e3779b97f4a7c15
	return hash ^ hash>>32
}

// Advance adds one operation. A skipped operation gives another chain, so that a store which has applied it cannot
// continue.
func (p *Point) Advance(e *update.Envelope, isSkipped bool) {
	p.Index++
	if isSkipped {
		p.Chain = mix(p.Chain, p.Index)
		return
	}
	p.Version = max(p.Version, e.Version)
	sums := uint64(crc32.Checksum(e.Sender, castagnoli))<<32 | uint64(crc32.Checksum(e.Operation, castagnoli))
	p.Chain = mix(mix(mix(mix(p.Chain, uint64(e.Time)), e.Number), uint64(p.Version)), sums)
}

// A Mark says which operations a store includes. The store keeps its text in the transaction of these operations.
type Mark struct {
	ID    uint64 // random number of the state machine; zero: there is no mark
	Epoch uint64 // random number of the epoch in which the store has committed the mark: see Base.Ends
	Point
}

const markFormat = "evensong1 %x %x %d %x %d"

// String returns the stored form.
func (m Mark) String() string {
	return fmt.Sprintf(markFormat, m.ID, m.Epoch, m.Index, m.Chain, m.Version)
}

// ParseMark reads the result of String. It returns the zero mark for any other text.
func ParseMark(text string) (m Mark) {
	_, err := fmt.Sscanf(text, markFormat, &m.ID, &m.Epoch, &m.Index, &m.Chain, &m.Version)
	if err != nil || m.ID == 0 || m.Version < 0 || m.String() != text {
		return Mark{}
	}
	return m
}

// Content describes the data in a store. A store that is not empty and has no mark predates its replication.
type Content struct {
	Mark
	IsEmpty bool
}

// ContentOf interprets the text that a store returns from Resume.
func ContentOf(text string) Content {
	return Content{ParseMark(strings.TrimSuffix(text, Seal)), text == ""}
}

// String describes the content for operators.
func (c Content) String() string {
	switch {
	case c.IsEmpty:
		return "is empty"
	case c.ID == 0:
		return "has content without a mark"
	}
	return fmt.Sprintf("has index %d of history %08x", c.Index, c.ID>>32)
}
