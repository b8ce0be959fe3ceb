// SPDX-License-Identifier: Apache-2.0

package update

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
	"slices"

	"evensong/internal/proto/binfmt"
)

// A shared update carries consecutive operations of one client in one space. The first one has the number in the
// header, and each further one the next number.
//
//	shared  verb 1 · client 8 · number 8 · confirmed 8 · space · count 2 · operations
//	each    length 2 · verb 1 · object · arguments
//
// It is never an entry of the log. Replicas append its operations one by one, so each has its own position and outcome.

// Limits of a shared update. A further operation begins another update.
const (
	MaxShared      = 1024     // operations
	MaxSharedBytes = 32 << 10 // of the whole update
)

// isTooMany reports whether a number of operations is beyond the limits. The log repeats the header for each of them.
func isTooMany(operations, header int) bool {
	return operations > MaxShared || operations*header > 2*MaxSharedBytes
}

// Offsets in an operation, and in a shared update.
const (
	ClientAt    = 1
	NumberAt    = 9
	ConfirmedAt = 17
	SpaceAt     = 25
)

// IsShared reports whether an update carries several operations.
func IsShared(update []byte) bool { return len(update) > 0 && Verb(update[0]) == VerbShared }

// HeaderSize returns the size of an operation or a shared update, up to the end of its space.
func HeaderSize(update []byte) int { return SpaceAt + 1 + int(update[SpaceAt]) }

// Join adds an operation to the update b[at:], which is an operation or a shared update. Both must be well-formed. If
// the operation does not fit, or is not the next one of that client and space, Join returns b unchanged, and false.
func Join(b []byte, at int, operation []byte) (_ []byte, joined bool) {
	const framing = 2 + 2 + 1 // the count, and length and verb of the first operation
	be := binary.BigEndian
	update := b[at:]
	header := HeaderSize(operation)
	if len(update)+len(operation)+framing > MaxSharedBytes || HeaderSize(update) != header ||
		!bytes.Equal(update[ClientAt:NumberAt], operation[ClientAt:NumberAt]) ||
		!bytes.Equal(update[SpaceAt:header], operation[SpaceAt:header]) {
		return b, false
	}
	count := uint16(1)
	if IsShared(update) {
		count = be.Uint16(update[header:])
	}
	if isTooMany(int(count)+1, header) || be.Uint64(update[NumberAt:])+uint64(count) != be.Uint64(operation[NumberAt:]) {
		return b, false
	}
	if !IsShared(update) {
		length := 1 + len(update) - header
		b = slices.Insert(b, at+header, 0, 0, byte(length>>8), byte(length), update[0])
		b[at] = byte(VerbShared)
	}
	be.PutUint16(b[at+header:], count+1)
	b = be.AppendUint16(b, uint16(1+len(operation)-header))
	return append(append(b, operation[0]), operation[header:]...), true
}

// inspectShared checks a shared update. Only operations may be in it. Only daemons send the other verbs.
func inspectShared(b []byte) (i Info, err error) {
	r := binfmt.Reader{Rest: b[1:]}
	i.Client, i.Number, _ = Registration(r.Uint64()), r.Uint64(), r.Uint64()
	i.Space, i.Shared = r.Name(), int(r.Uint16())
	hasBadNumber := i.Client == 0 || i.Number == 0 || i.Number > math.MaxUint64-MaxShared
	if hasBadNumber || i.Shared < 2 || isTooMany(i.Shared, SpaceAt+1+len(i.Space)) || len(b) > MaxSharedBytes {
		return i, errMalformed
	}
	for range i.Shared {
		operation := r.Take(int(r.Uint16()))
		if len(operation) == 0 || !Verb(operation[0]).isOperation() {
			return i, errMalformed
		}
	}
	return i, end(&r)
}

// Split yields the operations of a shared update that Inspect has accepted, each as an update of its own. They follow
// the bytes of prefix, whose capacity Split uses. Each one is valid until the next.
func Split(prefix, shared []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		be := binary.BigEndian
		at := len(prefix)
		header := HeaderSize(shared)
		b := append(prefix, shared[:header]...)
		number := be.Uint64(shared[NumberAt:])
		for rest := shared[header+2:]; len(rest) > 0; number++ {
			end := 2 + int(be.Uint16(rest))
			b = append(b[:at+header], rest[3:end]...)
			b[at] = rest[2]
			be.PutUint64(b[at+NumberAt:], number)
			if !yield(b) {
				return
			}
			rest = rest[end:]
		}
	}
}
