// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"fmt"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/update"
)

// Full data must not stop the programs that could make room. So the entries by which programs coordinate
// may exceed the limits by a reserve. These entries are small, and end with their sessions.

const (
	// ReserveBytes is the size of the reserve. It has room for about 8,000 locks.
	ReserveBytes = 4 << 20
	// reserveEntry bounds the key and value of an entry that may use the reserve.
	reserveEntry = 512
)

// moveCeiling sets the size above which the reserve begins. That is the limit, unless an operator has lowered the limit
// below the size of the data. Then the ceiling follows the data down to the limit.
func (s *State) moveCeiling() {
	if !s.rules.hasReserve() {
		s.ceiling = s.bytes // snapshots of these rules have no ceiling
	}
	s.ceiling = max(s.limit, min(s.ceiling, s.bytes))
}

// fits reports whether the limits permit a space to grow by n bytes.
func (s *State) fits(sp *space, bytes int) bool {
	n := int64(bytes)
	return int64(sp.boundedBytes())+n <= s.limitOf(sp.name) && s.fitsData(sp, n)
}

// fitsData is fits without the limit of the space.
func (s *State) fitsData(sp *space, n int64) bool {
	return s.bytes+n <= s.limit && !s.takesStoreRoom(sp.name, n)
}

// admits reports whether the limits permit a transaction that has changed the size of its space by growth. A limit
// refuses only a transaction that has added to the bytes which it bounds.
func (s *State) admits(u *update.Parsed, growth int64) bool {
	boundedGrowth := growth - s.machineGrowth
	if growth <= 0 && boundedGrowth <= 0 {
		return true
	}
	sp := s.spaces[string(u.Space)]
	var excess int64 // above the limit of the space
	if boundedGrowth > 0 {
		excess = int64(sp.boundedBytes()) - s.limitOf(sp.name)
	}
	if excess <= 0 && (growth <= 0 || s.fitsData(sp, 0)) {
		return true
	}
	if s.exceedsOthersReserve(sp.name) {
		return false
	}
	hasReserve := excess <= ReserveBytes && s.bytes-ReserveBytes <= s.ceiling
	return s.rules.hasReserve() && hasReserve && coordinates(u)
}

// coordinates reports whether an update adds only entries that may use the reserve.
func coordinates(u *update.Parsed) bool {
	return addsOnly(u, isCoordination)
}

// addsOnly reports whether an update is a transaction in which all writes but the deletes meet a condition.
func addsOnly(u *update.Parsed, meets func(update.ParsedWrite) bool) bool {
	if u.Verb != update.VerbTransact {
		return false
	}
	r := binfmt.Reader{Rest: u.Value}
	for range update.SkipChecks(&r) {
		var w update.ParsedWrite
		w.Read(&r)
		if !w.Do.Deletes() && !meets(w) {
			return false
		}
	}
	return true
}

// isCoordination reports whether a write puts an ephemeral entry into a roster, or one that the copies of a state
// machine keep for themselves.
func isCoordination(w update.ParsedWrite) bool {
	if w.Do != update.WriteEphemeral || len(w.Key)+len(w.Value) > reserveEntry {
		return false
	}
	if w.Kind == update.Log {
		return bytes.HasPrefix(w.Key, []byte("!"))
	}
	return update.IsRosterName(w.Object)
}

// A bound is one of the limits of a space's growth.
type bound struct {
	kind        boundKind
	free, limit int64
}

type boundKind uint8

const (
	boundOfData   boundKind = iota // DataLimit
	boundOfSpace                   // SpaceBytes
	boundOfOthers                  // see room_store.go
)

// tightest returns the limit that leaves the least capacity to a space's objects of a kind.
func (s *State) tightest(space string, kind update.Kind) bound {
	b := bound{boundOfData, s.limit - s.bytes, s.LimitInForce().Bytes}
	free := s.limitOf(space) - int64(s.spaces[space].boundedBytes())
	if free < b.free && !s.isExempt(kind) {
		b = bound{boundOfSpace, free, s.limitOf(space)}
	}
	if s.takesStoreRoom(space, b.free) {
		used, limit := s.others()
		b = bound{boundOfOthers, limit - used, limit}
	}
	return b
}

// RoomOf returns the bytes by which the limits let the maps and counters of a space grow.
func (s *State) RoomOf(space string) int { return clamp(max(s.tightest(space, update.Map).free, 0)) }

// WhyFull names the limit that leaves a space's objects of a kind the least room, and says what to do. It explains the
// outcome Full.
func (s *State) WhyFull(space string, kind update.Kind) string {
	b := s.tightest(space, kind)
	if b.kind == boundOfOthers {
		return s.storeRoomText()
	}
	if b.kind == boundOfData {
		return fmt.Sprintf("all spaces together have reached DataLimit (%s); "+
			"delete keys that are not needed, or raise DataLimit", sizeText(b.limit)) + s.stagedText(nil)
	}
	return fmt.Sprintf("the space is full: %q has reached the limit of %s for one space; "+
		"delete keys that are not needed, or use further spaces", space, sizeText(s.spaceLimit))
}

// whyFull explains the outcome Full of an operation.
func (s *State) whyFull(u *update.Parsed) []byte {
	kind := update.Map
	if addsOnly(u, func(w update.ParsedWrite) bool { return w.Kind == update.Log }) {
		kind = update.Log
	}
	why := s.WhyFull(string(u.Space), kind)
	if s.rules.hasReserve() && coordinates(u) {
		why += fmt.Sprintf(". Locks and elections have used up their reserve of %s", sizeText(ReserveBytes))
	}
	return []byte(why)
}

// sizeText returns a size for people.
func sizeText[N int | int64](bytes N) string { return fmt.Sprintf("%.5g MiB", float64(bytes)/(1<<20)) }
