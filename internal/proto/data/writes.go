// SPDX-License-Identifier: Apache-2.0

package data

import (
	"encoding/binary"

	"evensong/internal/proto/binfmt"
)

// A transaction has conditions and writes. It takes effect as a whole, or not at all.
//
//	transact   checks 2 · for each: kind 1 · object · version 8 · key: length 2, bytes
//	           writes 2 · for each: do 1 · kind 1 · object · key: length 2, bytes · arguments
//
//	put, put ephemeral, append   value: length 4, bytes
//	trim               end: length 2, bytes
//	add                delta 8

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
)

// Write is one change of a transaction. Writes happen in their order. A transaction can write a key or a counter once.
type Write struct {
	Do     WriteVerb
	Kind   Kind // Counter for WriteAdd, Log for WriteAppend and WriteTrim, Map or Log for the others
	Object string
	Key    string // empty for WriteAdd and WriteAppend
	End    string
	Value  []byte
	Delta  int64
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
		case WritePut, WriteEphemeral, WriteAppend:
			b = append(binary.BigEndian.AppendUint32(b, uint32(len(w.Value))), w.Value...)
		case WriteTrim:
			b = appendKey(b, w.End)
		case WriteAdd:
			b = binary.BigEndian.AppendUint64(b, uint64(w.Delta))
		case WriteDelete:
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
}

func readWrite(r *binfmt.Reader) write {
	w := write{do: WriteVerb(r.Byte()), kind: Kind(r.Byte()), object: r.Name(), key: r.Take(int(r.Uint16()))}
	switch w.do {
	case WritePut, WriteEphemeral, WriteAppend:
		w.value = r.Take(int(r.Uint32()))
	case WriteTrim:
		w.end = r.Take(int(r.Uint16()))
	case WriteAdd:
		w.delta = int64(r.Uint64())
	case WriteDelete:
	}
	return w
}

func (w *write) isValid() bool {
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
	}
	return false
}
