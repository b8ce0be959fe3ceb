// SPDX-License-Identifier: Apache-2.0

package update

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

// KeepMark is the key of a check with version zero. The transaction puts the entries of the following checks with the
// time that they have left, and does not renew them.
const KeepMark = "\x00keep"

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
	// WriteDeleteRange deletes a range, from Key up to End. It must be the only write of its transaction.
	WriteDeleteRange
	// WriteBreak takes an ephemeral entry of a lock or an election from its program. An entry with BrokenPrefix keeps
	// its place and its value for the length of a session's lease. It must be the only write of its transaction.
	WriteBreak
	// WriteRestore is WritePut for an import. A roster takes it too, because data of rules 1 can have such entries.
	WriteRestore
)

// Deletes reports whether a write only removes or replaces entries, so that a missing object stays missing.
func (v WriteVerb) Deletes() bool {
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
	b = binary.BigEndian.AppendUint16(o.append(b, VerbTransact), uint16(len(checks)))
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

// ParsedCheck is a Check in the encoding of an update.
type ParsedCheck struct {
	Kind        Kind
	Object, Key []byte
	Version     uint64
}

// ReadCheck reads the next check.
func ReadCheck(r *binfmt.Reader) ParsedCheck {
	return ParsedCheck{Kind: Kind(r.Byte()), Object: r.Name(), Version: r.Uint64(), Key: r.Take(int(r.Uint16()))}
}

// SkipChecks reads the checks of a transaction, and returns the number of its writes.
func SkipChecks(r *binfmt.Reader) uint16 {
	for range r.Uint16() {
		ReadCheck(r)
	}
	return r.Uint16()
}

// IsValid reports whether the kind, the object and the key fit together.
func (c *ParsedCheck) IsValid() bool {
	switch c.Kind {
	case Counter:
		return IsName(c.Object) && len(c.Key) == 0
	case Map, Log:
		return IsName(c.Object) && IsKey(c.Key)
	}
	return false
}

// ParsedWrite is a Write in the encoding of an update.
type ParsedWrite struct {
	Do               WriteVerb
	Kind             Kind
	Object, Key, End []byte
	Value            []byte
	Delta            int64
	TTL              uint64 // milliseconds
}

// Read reads the next write into a zero w.
func (w *ParsedWrite) Read(r *binfmt.Reader) {
	w.ReadHead(r)
	w.ReadArguments(r)
}

// ReadHead reads a write up to its key.
func (w *ParsedWrite) ReadHead(r *binfmt.Reader) {
	w.Do, w.Kind = WriteVerb(r.Byte()), Kind(r.Byte())
	w.Object = r.Take(int(r.Byte()))
	w.Key = r.Take(int(r.Uint16()))
}

// ReadArguments reads the rest of a write after ReadHead.
func (w *ParsedWrite) ReadArguments(r *binfmt.Reader) {
	switch w.Do {
	case WriteExpiring:
		w.TTL = r.Uint64()
		fallthrough
	case WritePut, WriteEphemeral, WriteAppend, WriteRestore:
		w.Value = r.Take(int(r.Uint32()))
	case WriteTrim, WriteDeleteRange:
		w.End = r.Take(int(r.Uint16()))
	case WriteAdd:
		w.Delta = int64(r.Uint64())
	case WriteDelete, WriteBreak:
	}
}

// IsUnbounded reports whether a write can remove any number of entries. A question has only one answer per program.
func (w *ParsedWrite) IsUnbounded() bool {
	return w.Do == WriteDeleteRange || (w.Do == WriteTrim && !bytes.HasSuffix(w.Object, []byte(AnswersSuffix)))
}

// IsValid reports whether the write is well-formed, and within the limits.
func (w *ParsedWrite) IsValid() bool {
	if w.Do == WriteDeleteRange && len(w.Object) == 0 { // the whole space
		return w.Kind == Map && len(w.Key)+len(w.End) == 0
	}
	if !IsName(w.Object) || len(w.Value) > MaxValueOf(w.Kind) {
		return false
	}
	switch w.Do {
	case WritePut, WriteEphemeral, WriteDelete:
		return (w.Kind == Map || w.Kind == Log) && IsKey(w.Key)
	case WriteAdd:
		return w.Kind == Counter && len(w.Key) == 0
	case WriteAppend:
		return w.Kind == Log && len(w.Key) == 0
	case WriteTrim:
		return w.Kind == Log && (len(w.Key) == 0 || IsKey(w.Key)) && IsKey(w.End)
	case WriteExpiring:
		return w.Kind == Map && IsKey(w.Key) && w.TTL > 0 && w.TTL <= uint64(MaxTTL.Milliseconds())
	case WriteDeleteRange:
		return w.Kind == Map && len(w.Key) <= MaxKey && len(w.End) <= MaxKey
	case WriteBreak:
		return w.Kind == Map && IsKey(w.Key) && hasHolder(w.Object)
	case WriteRestore:
		return w.Kind == Map && IsKey(w.Key)
	}
	return false
}

// PrefixEnd returns the end of the range of all keys that begin with a prefix.
func PrefixEnd(prefix string) string {
	end := []byte(prefix)
	for len(end) > 0 && end[len(end)-1] == 0xff {
		end = end[:len(end)-1]
	}
	if len(end) > 0 {
		end[len(end)-1]++
	}
	return string(end)
}

// DeletePrefix returns the write that deletes the keys of a map that begin with a prefix. The empty prefix deletes the
// map.
func DeletePrefix(name, prefix string) Write {
	return Write{Do: WriteDeleteRange, Kind: Map, Object: name, Key: prefix, End: PrefixEnd(prefix)}
}

// DeleteSpace returns the write that deletes all maps and counters of a space.
func DeleteSpace() Write { return Write{Do: WriteDeleteRange, Kind: Map} }
