// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"crypto/sha256"
	"encoding/binary"
)

// Share is a part of the work that several programs divide with [Space.Split] or [Ask].
type Share struct {
	Rank  int // of this share: 0 to Count-1
	Count int // number of shares
}

// Mine reports whether a key belongs to this share. Each key belongs to exactly one of the Count shares.
func (s Share) Mine(key string) bool {
	// Programs of all releases must agree, so this never changes.
	sum := sha256.Sum256([]byte(key))
	return s.Count > 0 && binary.BigEndian.Uint64(sum[:])%uint64(s.Count) == uint64(s.Rank)
}

// Range returns the part of a list of n elements that belongs to this share: list[from:to].
func (s Share) Range(n int) (from, to int) { return n * s.Rank / s.Count, n * (s.Rank + 1) / s.Count }
