// SPDX-License-Identifier: Apache-2.0

package data

import (
	"time"

	"evensong/internal/proto/update"
)

// The log bounds the read leases of daemons. A daemon that restarts has forgotten these leases, and waits
// for the bound instead. Package replica needs the bound before the state has applied the log, so it follows the
// updates by itself. The state keeps the bound only for its snapshots.

const (
	// MinReadLease is the read lease that needs no bound. All daemons wait for it.
	MinReadLease = 100 * time.Millisecond
	// MaxReadLease is the greatest bound.
	MaxReadLease = 32 * MinReadLease
)

// ReadBound bounds the read leases. It is zero before rules 5.
type ReadBound struct {
	Length  time.Duration   // no new lease is longer
	Longest time.Duration   // no running lease is longer
	Since   update.Position // after the update that has set this bound
}

// ConcernsReadBound reports whether an update may change the bound.
func ConcernsReadBound(encoded []byte) bool {
	return len(encoded) > 0 && (update.Verb(encoded[0]) == update.VerbReadBound ||
		update.Verb(encoded[0]) == update.VerbRules)
}

// SetsReadBound reports whether an update raises or lowers the bound.
func SetsReadBound(encoded []byte) bool {
	return len(encoded) > 0 && update.Verb(encoded[0]) == update.VerbReadBound
}

// After returns the bound after an update. end is the position after that update.
func (b ReadBound) After(encoded []byte, end update.Position) ReadBound {
	u, err := update.Parse(encoded)
	if err != nil {
		return b
	}
	return b.after(&u, end)
}

func (b ReadBound) after(u *update.Parsed, end update.Position) ReadBound {
	hasRules := b != ReadBound{}
	if !hasRules && u.Verb == update.VerbRules && ruleSet(u.ID).hasReadBound() {
		return ReadBound{MinReadLease, MinReadLease, end}
	}
	if !hasRules || u.Verb != update.VerbReadBound {
		return b
	}
	length := readLeaseOf(u.ID)
	since := update.Position(u.Version)
	switch {
	case since == 0 && length > b.Length:
		return ReadBound{length, max(length, b.Longest), end}
	case since == b.Since:
		return ReadBound{length, max(length, b.Length), end}
	}
	return b
}

func readLeaseOf(millis uint64) time.Duration {
	millis = min(millis, uint64(MaxReadLease.Milliseconds()))
	return max(time.Duration(millis)*time.Millisecond, MinReadLease)
}

// ReadBoundOf returns the bound in a snapshot. It reads only the first bytes, whose layout later rules must keep.
func ReadBoundOf(pieces [][]byte) ReadBound {
	r := joined{next: pieces}
	for _, p := range pieces {
		r.left += len(p)
	}
	if !ruleSet(r.uvarint()).hasReadBound() {
		return ReadBound{}
	}
	r.uvarint() // the epoch
	return r.readBound()
}

func (w *writer) readBound(b ReadBound) {
	w.uint64(uint64(b.Length.Milliseconds()))
	w.uint64(uint64(b.Longest.Milliseconds()))
	w.uint64(uint64(b.Since))
}

func (r *joined) readBound() ReadBound {
	return ReadBound{readLeaseOf(r.uvarint()), readLeaseOf(r.uvarint()), update.Position(r.uvarint())}
}
