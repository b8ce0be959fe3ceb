// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"fmt"

	"evensong/internal/proto/binfmt"
)

// Full data must not stop the programs that could make room. So with rules 2, the entries by which programs coordinate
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
	if s.rules < 2 {
		s.ceiling = s.bytes // snapshots of these rules have no ceiling
	}
	s.ceiling = max(s.limit, min(s.ceiling, s.bytes))
}

// fits reports whether the limits permit a space to grow by n bytes.
func (s *State) fits(sp *space, bytes int) bool {
	n := int64(bytes)
	return int64(sp.bytes)+n <= s.limitOf(sp.name) && s.bytes+n <= s.limit && !s.takesStoreRoom(sp.name, n)
}

// admits reports whether the limits permit a transaction that has made a space larger.
func (s *State) admits(u *update, sp *space) bool {
	if s.fits(sp, 0) {
		return true
	}
	if s.exceedsOthersReserve(sp.name) {
		return false
	}
	hasReserve := int64(sp.bytes)-ReserveBytes <= s.limitOf(sp.name) && s.bytes-ReserveBytes <= s.ceiling
	return s.rules >= 2 && hasReserve && u.coordinates()
}

// coordinates reports whether an update adds only entries that may use the reserve.
func (u *update) coordinates() bool {
	if u.verb != verbTransact {
		return false
	}
	r := binfmt.Reader{Rest: u.value}
	for range skipChecks(&r) {
		var w write
		w.read(&r)
		if !w.do.deletes() && !w.coordinates() {
			return false
		}
	}
	return true
}

// coordinates reports whether a write puts an ephemeral entry into a roster, or one that the copies of a state machine
// keep for themselves.
func (w *write) coordinates() bool {
	if w.do != WriteEphemeral || len(w.key)+len(w.value) > reserveEntry {
		return false
	}
	if w.kind == Log {
		return bytes.HasPrefix(w.key, []byte("!"))
	}
	return isRoster(w.object)
}

// RoomOf returns the bytes by which the limits let a space grow.
func (s *State) RoomOf(space string) int {
	room := min(s.limit-s.bytes, s.limitOf(space)-int64(s.Size(space)))
	if s.takesStoreRoom(space, room) {
		bytes, limit := s.others()
		room = limit - bytes
	}
	return clamp(max(room, 0))
}

// WhyFull names the limit that leaves a space the least room, and says what to do. It explains the outcome Full.
func (s *State) WhyFull(space string) string {
	spaceRoom := s.limitOf(space) - int64(s.Size(space))
	if s.takesStoreRoom(space, min(spaceRoom, s.limit-s.bytes)) {
		return s.storeRoomText()
	}
	if spaceRoom < s.limit-s.bytes {
		return fmt.Sprintf("the space is full: %q has reached the limit of %s for one space; "+
			"delete keys that are not needed, or use further spaces", space, sizeText(s.spaceLimit))
	}
	return fmt.Sprintf("all spaces together have reached DataLimit (%s); "+
		"delete keys that are not needed, or raise DataLimit", sizeText(s.LimitInForce().Bytes)) + s.stagedText(nil)
}

// whyFull explains the outcome Full of an operation.
func (s *State) whyFull(u *update) []byte {
	why := s.WhyFull(string(u.space))
	switch {
	case !u.coordinates():
	case s.rules < 2:
		why += ". To get a reserve for locks and elections, run: evensong data upgrade"
	default:
		why += fmt.Sprintf(". Locks and elections have used up their reserve of %s", sizeText(ReserveBytes))
	}
	return []byte(why)
}

// sizeText returns a size for people.
func sizeText[N int | int64](bytes N) string { return fmt.Sprintf("%.5g MiB", float64(bytes)/(1<<20)) }
