// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"evensong/internal/proto/update"
)

// These keys of the log belong to no other file.
const (
	// StoreKey and an ID name the ephemeral entry of a running store.
	StoreKey = "!store/"
	// OriginKey has the epoch of the daemons' data in which the log's epoch has begun, in decimal. A recovery changes
	// the daemons' epoch, and an import of any release drops the key. So programs notice both.
	OriginKey = "!origin"
)

// SnapshotVersion is the version in the description of the base. It makes OpenMachine of all releases refuse the log.
const SnapshotVersion = math.MaxInt32

const (
	// maxEnds is how many epochs a base remembers. A store of an older epoch is refused.
	maxEnds = 32
	// maxSkips bounds the skipped operations in the log. A further one is refused.
	maxSkips = 256
)

// A Base is the beginning of the log. Its epoch is the present one.
type Base struct {
	Mark
	Bytes   uint64   // of all trimmed entries
	Copies  int      // how many stores must have synced an operation before a trim drops it
	Adopter uint64   // the Run of an adopted store, or restorer; zero once Copies stores have synced the base
	Ends    []End    // of earlier epochs, oldest first
	Skips   []uint64 // indexes of the skipped operations after the base
}

// An End says how many operations of an epoch the log has kept. A recovery or an import can lose the later ones.
type End struct{ Epoch, Index uint64 }

// Skipped reports whether no store applies the operation with an index.
func (b *Base) Skipped(index uint64) bool { return slices.Contains(b.Skips, index) }

// NextEpoch returns the base of a new epoch, which continues after so many operations.
func (b *Base) NextEpoch(epoch, index uint64) Base {
	next := *b
	next.Epoch = epoch
	next.Ends = append(slices.Clone(b.Ends[max(len(b.Ends)+1-maxEnds, 0):]), End{b.Epoch, index})
	for i := range next.Ends {
		next.Ends[i].Index = min(next.Ends[i].Index, index)
	}
	return next
}

// Includes reports whether the history of the log includes a mark from before the base. The chain cannot show that,
// because the operations are gone.
func (b *Base) Includes(m Mark) bool {
	isKept := func(e End) bool { return e.Epoch == m.Epoch && m.Index <= e.Index }
	return m.ID == b.ID && (m.Epoch == b.Epoch || slices.ContainsFunc(b.Ends, isKept))
}

// The base is stored as the description of an empty snapshot, so that all releases export and import it. The field
// Writer has basePrefix and these numbers:
//
//	ID, epoch, index, chain, version, bytes, copies, adopter, the number of ends, epoch and index of each end, skips
//
// Each has 16 hexadecimal digits. So a trim does not enlarge the base, and succeeds in full data.
const (
	basePrefix = "evensong1"
	fixedWords = 9
	emptyHash  = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855" // SHA-256
)

// Encode returns the value of update.BaseKey, for a log without the entries up to a position.
func (b *Base) Encode(position uint64) []byte {
	words := []uint64{b.ID, b.Epoch, b.Index, b.Chain, uint64(b.Version), b.Bytes, uint64(b.Copies), b.Adopter,
		uint64(len(b.Ends))}
	for _, e := range b.Ends {
		words = append(words, e.Epoch, e.Index)
	}
	text := []byte(basePrefix)
	for _, w := range append(words, b.Skips...) {
		text = fmt.Appendf(text, " %016x", w)
	}
	info := update.SnapshotInfo{Position: position, Version: SnapshotVersion, Hash: emptyHash, Writer: string(text)}
	value, _ := json.Marshal(&info) // it has only numbers and strings
	return value
}

var (
	// ErrInMemory means that the log belongs to a state machine whose snapshots the daemons hold.
	ErrInMemory = errors.New("the daemons hold the state of this machine; open it with OpenMachine, or use another name")

	errFormat = errors.New("a later release of Evensong has written the log, or it is damaged; update this program")
)

// ParseBase reads the result of Encode.
func ParseBase(value []byte) (b Base, position uint64, err error) {
	var info update.SnapshotInfo
	err = json.Unmarshal(value, &info)
	if err != nil || info.Version != SnapshotVersion {
		return Base{}, 0, ErrInMemory
	}
	w := parseWords(info.Writer)
	if len(w) < fixedWords || w[8] > uint64(len(w)-fixedWords)/2 {
		return Base{}, 0, errFormat
	}
	if w[0] == 0 || w[6] == 0 || max(w[4], w[6]) > math.MaxInt32 {
		return Base{}, 0, errFormat
	}
	b = Base{Mark: Mark{w[0], w[1], Point{w[2], w[3], int(w[4])}}, Bytes: w[5], Copies: int(w[6]), Adopter: w[7]}
	rest := w[fixedWords:]
	for range w[8] {
		b.Ends = append(b.Ends, End{rest[0], rest[1]})
		rest = rest[2:]
	}
	b.Skips = append(b.Skips, rest...)
	return b, info.Position, nil
}

// parseWords returns the numbers of a base, or nil if the text has another form.
func parseWords(text string) (words []uint64) {
	rest, ok := strings.CutPrefix(text, basePrefix+" ")
	if !ok {
		return nil
	}
	for field := range strings.SplitSeq(rest, " ") {
		w, err := strconv.ParseUint(field, 16, 64)
		if err != nil {
			return nil
		}
		words = append(words, w)
	}
	return words
}
