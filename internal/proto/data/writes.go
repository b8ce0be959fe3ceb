// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"encoding/binary"
	"time"

	"evensong/internal/proto/binfmt"
)

// A transaction has conditions and writes. It takes effect as a whole, or not at all.
//
//	transact   checks 2 · for each: kind 1 · object · version 8 · key: length 2, bytes
//	           writes 2 · for each: do 1 · kind 1 · object · key: length 2, bytes · arguments
//
//	put, put ephemeral, append, restore   value: length 4, bytes
//	put expiring         milliseconds 8 · value: length 4, bytes
//	trim, delete range   end: length 2, bytes
//	add                  delta 8

// Limits of a transaction.
const (
	MaxChecks = 1000
	MaxWrites = 1000
)

// Check is a condition of a transaction: the key has this version. Zero means that it does not exist. The key of a
// counter is empty.
type Check struct {
	Kind        Kind
	Object, Key string
	Version     uint64
}

// WriteVerb is the kind of a Write.
type WriteVerb uint8

const (
	// WritePut sets a key of a map or a log.
	WritePut WriteVerb = iota + 1
	// WriteDelete removes a key of a map or a log.
	WriteDelete
	// WriteEphemeral sets a key, which ends with the session of the client. Another write of the key makes it an
	// ordinary one.
	WriteEphemeral
	// WriteAdd adds Delta to a counter.
	WriteAdd
	// WriteAppend adds a value to a log, under the position of the update as 16 hexadecimal digits.
	WriteAppend
	// WriteTrim removes all keys of a log from Key up to End, without End.
	WriteTrim

	// The other writes need rules 2.

	// WriteExpiring sets a key of a map, which ends after TTL. Another write of the key makes it an ordinary one.
	WriteExpiring
	// WriteDeleteRange deletes a Range, from Key up to End. It must be the only write of its transaction.
	WriteDeleteRange
	// WriteBreak takes an ephemeral entry of a lock or an election from its program. An entry with BrokenPrefix keeps
	// its place and its value for the length of a session's lease. It must be the only write of its transaction.
	WriteBreak
	// WriteRestore is WritePut for an import. A roster takes it too, because data of rules 1 can have such entries.
	WriteRestore
)

// deletes reports whether a write only removes or replaces entries, so that a missing object stays missing.
func (v WriteVerb) deletes() bool {
	return v == WriteDelete || v == WriteTrim || v == WriteDeleteRange || v == WriteBreak
}

// NeedsRules returns the lowest version of the rules that knows the write.
func (v WriteVerb) NeedsRules() uint64 {
	if v > WriteTrim {
		return 2
	}
	return 1
}

// Write is one change of a transaction. Writes happen in their order. A transaction can write a key or a counter once.
type Write struct {
	Do     WriteVerb
	Kind   Kind // Counter for WriteAdd, Log for WriteAppend and WriteTrim, Map or Log for the others
	Object string
	Key    string // empty for WriteAdd and WriteAppend
	End    string
	Value  []byte
	Delta  int64
	TTL    time.Duration // above zero, and at most MaxTTL; it is rounded up to milliseconds
}

// AppendTransact makes all writes if all checks hold, and otherwise none. The operation has no object.
func (o *Operation) AppendTransact(b []byte, checks []Check, writes []Write) []byte {
	b = binary.BigEndian.AppendUint16(o.append(b, verbTransact), uint16(len(checks)))
	for i := range checks {
		c := &checks[i]
		b = binary.BigEndian.AppendUint64(binfmt.AppendName(append(b, byte(c.Kind)), c.Object), c.Version)
		b = appendKey(b, c.Key)
	}
	b = binary.BigEndian.AppendUint16(b, uint16(len(writes)))
	for i := range writes {
		w := &writes[i]
		b = appendKey(binfmt.AppendName(append(b, byte(w.Do), byte(w.Kind)), w.Object), w.Key)
		switch w.Do {
		case WriteExpiring:
			b = binary.BigEndian.AppendUint64(b, uint64((w.TTL + time.Millisecond - 1).Milliseconds()))
			fallthrough
		case WritePut, WriteEphemeral, WriteAppend, WriteRestore:
			b = append(binary.BigEndian.AppendUint32(b, uint32(len(w.Value))), w.Value...)
		case WriteTrim, WriteDeleteRange:
			b = appendKey(b, w.End)
		case WriteAdd:
			b = binary.BigEndian.AppendUint64(b, uint64(w.Delta))
		case WriteDelete, WriteBreak:
		}
	}
	return b
}

// check is a Check in the encoding of an update.
type check struct {
	kind        Kind
	object, key []byte
	version     uint64
}

func readCheck(r *binfmt.Reader) check {
	return check{kind: Kind(r.Byte()), object: r.Name(), version: r.Uint64(), key: r.Take(int(r.Uint16()))}
}

// skipChecks reads the checks of a transaction, and returns the number of its writes.
func skipChecks(r *binfmt.Reader) uint16 {
	for range r.Uint16() {
		readCheck(r)
	}
	return r.Uint16()
}

func (c *check) isValid() bool {
	switch c.kind {
	case Counter:
		return isName(c.object) && len(c.key) == 0
	case Map, Log:
		return isName(c.object) && isKey(c.key)
	}
	return false
}

// write is a Write in the encoding of an update.
type write struct {
	do               WriteVerb
	kind             Kind
	object, key, end []byte
	value            []byte
	delta            int64
	ttl              uint64 // milliseconds
}

// read reads the next write into a zero w.
func (w *write) read(r *binfmt.Reader) {
	w.readHead(r)
	w.readArguments(r)
}

func (w *write) readHead(r *binfmt.Reader) {
	w.do, w.kind = WriteVerb(r.Byte()), Kind(r.Byte())
	w.object = r.Take(int(r.Byte()))
	w.key = r.Take(int(r.Uint16()))
}

func (w *write) readArguments(r *binfmt.Reader) {
	switch w.do {
	case WriteExpiring:
		w.ttl = r.Uint64()
		fallthrough
	case WritePut, WriteEphemeral, WriteAppend, WriteRestore:
		w.value = r.Take(int(r.Uint32()))
	case WriteTrim, WriteDeleteRange:
		w.end = r.Take(int(r.Uint16()))
	case WriteAdd:
		w.delta = int64(r.Uint64())
	case WriteDelete, WriteBreak:
	}
}

// isUnbounded reports whether a write can remove any number of entries. A question has only one answer per program.
func (w *write) isUnbounded() bool {
	return w.do == WriteDeleteRange || (w.do == WriteTrim && !bytes.HasSuffix(w.object, []byte(AnswersSuffix)))
}

func (w *write) isValid() bool {
	if w.do == WriteDeleteRange && len(w.object) == 0 { // the whole space
		return w.kind == Map && len(w.key)+len(w.end) == 0
	}
	if !isName(w.object) || len(w.value) > MaxValue {
		return false
	}
	switch w.do {
	case WritePut, WriteEphemeral, WriteDelete:
		return (w.kind == Map || w.kind == Log) && isKey(w.key)
	case WriteAdd:
		return w.kind == Counter && len(w.key) == 0
	case WriteAppend:
		return w.kind == Log && len(w.key) == 0
	case WriteTrim:
		return w.kind == Log && (len(w.key) == 0 || isKey(w.key)) && isKey(w.end)
	case WriteExpiring:
		return w.kind == Map && isKey(w.key) && w.ttl > 0 && w.ttl <= uint64(MaxTTL.Milliseconds())
	case WriteDeleteRange:
		return w.kind == Map && len(w.key) <= MaxKey && len(w.end) <= MaxKey
	case WriteBreak:
		return w.kind == Map && isKey(w.key) && hasHolder(w.object)
	case WriteRestore:
		return w.kind == Map && isKey(w.key)
	}
	return false
}
