// SPDX-License-Identifier: Apache-2.0

package update

import (
	"encoding/binary"
	"errors"
	"fmt"

	"evensong/internal/proto/binfmt"
)

// This is the stored form of programs' state machines. Package replicated writes it, and backups carry it.

// The log of a state machine has its operations, and entries that the copies keep for themselves. An operation has the
// key that the daemons give it: see PositionKey. The other keys sort before all operations.
const (
	BaseKey   = "!base"   // describes the newest snapshot. All operations up to its position are gone
	BornKey   = "!born"   // its position identifies the state machine: after DeleteMachine, the next one has another
	WriterKey = "!writer" // ephemeral: this program writes a snapshot of the position of this entry
	WantedKey = "!wanted" // a copy that has stopped needs a newer snapshot to begin again
	CopyKey   = "!copy/"  // and the name of a program; ephemeral: the program has a copy
)

// VersionKey has the permitted version of a machine's rules, as a JSON number: see replicated.WithHeldVersion.
const VersionKey = "!version"

// NamingKey is ephemeral. It has the version of a machine's rules by which hints name keys, as a JSON number.
const NamingKey = "!naming"

// Copies ask each other for snapshots and for reports of their results.
const (
	RequestKey = "!request"
	ReportKey  = "!report"
)

// Importing is the value of BaseKey until an import has written the whole state machine. No program can open it
// meanwhile, because this is no SnapshotInfo.
const Importing = `"importing"`

// The newest snapshot of a state machine is an object of its own, so that only programs that begin a copy receive it.
// Its pieces have the position of the snapshot and their number as key. One transaction makes a snapshot valid, and
// removes the previous one and the operations that it includes.
const (
	SnapshotSuffix = ":snapshot"
	HeadKey        = "head" // sorts after the pieces. The log has the same value under BaseKey
)

// AnswersSuffix ends the name of the object with the programs' answers to questions. Its entries are ephemeral.
const AnswersSuffix = ":answers"

// FirstPosition is the position of a snapshot from before all operations of the log.
const FirstPosition = 1

// PositionKey returns the key of the operation at a position.
func PositionKey(at uint64) string {
	return string(AppendPositionKey(make([]byte, 0, PositionDigits), at))
}

// PositionDigits is the length of a PositionKey, which is hexadecimal.
const PositionDigits = 16

// AppendPositionKey appends a PositionKey.
func AppendPositionKey(b []byte, at uint64) []byte {
	for i := PositionDigits - 1; i >= 0; i-- {
		b = append(b, "0123456789abcdef"[at>>(4*i)&15])
	}
	return b
}

// PieceKey returns the key of a piece of the snapshot at a position.
func PieceKey(at uint64, i int) string { return fmt.Sprintf("%016x/%06x", at, i) }

// DeleteMachine returns the writes that delete a state machine, and stop its copies.
func DeleteMachine(name string) []Write {
	writes := []Write{{Do: WriteDelete, Kind: Log, Object: name, Key: BornKey}}
	for _, suffix := range []string{"", SnapshotSuffix, AnswersSuffix} {
		writes = append(writes, Write{Do: WriteTrim, Kind: Log, Object: name + suffix, End: "~"}) // after all keys
	}
	return writes
}

// SnapshotInfo describes a snapshot, and how the replay continues after it.
type SnapshotInfo struct {
	Position uint64
	Version  int    // of the rules in force
	Shape    uint32 // of the writer's types
	Bytes    int
	Pieces   int
	Hash     string // SHA-256
	Writer   string

	// The side table has the sharing and the values that JSON loses. Its pieces follow those of the state, from number
	// Pieces on.
	SideBytes  int    `json:",omitempty"`
	SidePieces int    `json:",omitempty"`
	SideHash   string `json:",omitempty"` // SHA-256

	// Fields is the outline of a state type in the default format.
	Fields string `json:",omitempty"`
}

// An Envelope is an operation as the log has it. Nothing in it depends on its place in the log.
//
//	format 1: zero, or one for a batch
//	time 8, in nanoseconds since 1970
//	version of the rules
//	two positions that the sender had reached · sum 4, of its results between them · shape 4, of its types
//	number of the operation at its sender; zero: there is no operation, only the sum
//	sender: length 1, bytes
//	operation
//
// The other numbers are uvarint.
type Envelope struct {
	Time    int64
	Version int
	Results
	Number    uint64
	Sender    []byte
	Operation []byte
	Batched   int // how many operations a batch has in Operation; zero: it is no batch
}

// Results is a checksum of the results of the operations from one position to another.
type Results struct {
	Since, Seen uint64
	Sum         uint32
	Shape       uint32 // only programs with the same types have the same sum
}

// Append appends the operation as the log has it.
func (e *Envelope) Append(b []byte) []byte {
	format := byte(formatSingle)
	if e.Batched > 0 {
		format = formatBatch
	}
	b = binary.BigEndian.AppendUint64(append(b, format), uint64(e.Time))
	b = binary.AppendUvarint(b, uint64(e.Version))
	b = binary.AppendUvarint(binary.AppendUvarint(b, e.Since), e.Seen)
	b = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(b, e.Sum), e.Shape)
	b = binary.AppendUvarint(b, e.Number)
	b = append(append(b, byte(len(e.Sender))), e.Sender...)
	return append(b, e.Operation...)
}

// ParseEnvelope reads an operation. The result refers to b.
func ParseEnvelope(b []byte) (e Envelope, err error) {
	r := binfmt.Reader{Rest: b}
	if r.Byte() > formatBatch {
		return e, errors.New("a later release of package replicated has written it; update this program")
	}
	e.Time = int64(r.Uint64())
	e.Version = int(r.Uvarint())
	e.Since, e.Seen, e.Sum, e.Shape = r.Uvarint(), r.Uvarint(), r.Uint32(), r.Uint32()
	e.Number = r.Uvarint()
	e.Sender = r.Name()
	if IsBatch(b) && e.Number != 0 {
		e.Batched = countBatched(r.Rest)
	}
	if r.Short || (IsBatch(b) && e.Batched == 0) {
		return e, errors.New("it is malformed")
	}
	e.Operation = r.Rest
	return e, nil
}
