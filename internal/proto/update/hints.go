// SPDX-License-Identifier: Apache-2.0

package update

import (
	"bytes"
	"slices"

	"evensong/internal/proto/binfmt"
)

// A transaction that appends an entry to a state machine can name the keys that the entry changes, so that local reads
// of other keys need not wait for it. The names travel as hints, in checks that always hold: the log lacks a key of
// hintPrefix and the hints. So they need no stored form of their own.
const (
	hintPrefix = "!keys/"
	// HintBytes is the length of a Hint.
	HintBytes = 3
	// hintsPerCheck fit into a key, beside the prefix.
	hintsPerCheck = 320
	// MaxHints bounds the hints of an entry. With more, it names no keys: it would mark a sixteenth of all slots.
	MaxHints = 1024
)

// A Hint has 18 bits of a key's hash, in ASCII.
type Hint [HintBytes]byte

// HintOf returns the hint for a key. It must be the same in all releases.
func HintOf(key string) Hint {
	h := uint64(14695981039346656037) // FNV-1a
	for i := range len(key) {
		h = (h ^ uint64(key[i])) * 1099511628211
	}
	h = (h ^ h>>32) * 0x9e3779b97f4a7c15 >> 46
	return Hint{'0' + byte(h>>12), '0' + byte(h>>6&63), '0' + byte(h&63)}
}

// AppendHints appends the checks that carry the concatenated hints for the keys that an entry changes.
func AppendHints(checks []Check, machine string, hints []byte) []Check {
	for part := range slices.Chunk(hints, hintsPerCheck*HintBytes) {
		checks = append(checks, Check{Kind: Log, Object: machine, Key: hintPrefix + string(part)})
	}
	return checks
}

// hinted has the hints of a transaction. They refer to the update.
type hinted struct {
	object []byte
	parts  [][]byte // empty: it names no keys
}

// read reads the checks of a transaction. It finds no hints if some are malformed, or for another object.
func (h *hinted) read(r *binfmt.Reader) {
	h.parts = h.parts[:0]
	isUniform := true
	for range r.Uint16() {
		c := ReadCheck(r)
		hints, isHint := bytes.CutPrefix(c.Key, []byte(hintPrefix))
		if !isHint || c.Kind != Log {
			continue
		}
		if len(h.parts) == 0 {
			h.object = c.Object
		}
		isUniform = isUniform && bytes.Equal(c.Object, h.object) && len(hints) > 0 && len(hints)%HintBytes == 0
		h.parts = append(h.parts, hints)
	}
	if !isUniform {
		h.parts = h.parts[:0]
	}
}

// appendTargets appends a target for each hint.
func (h *hinted) appendTargets(targets []Target, space []byte) []Target {
	for _, part := range h.parts {
		for hint := range slices.Chunk(part, HintBytes) {
			targets = append(targets, Target{space, h.object, hint})
		}
	}
	return targets
}
