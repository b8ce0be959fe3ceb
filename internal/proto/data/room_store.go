// SPDX-License-Identifier: Apache-2.0

package data

import (
	"fmt"

	"evensong/internal/proto/update"
)

// All spaces share one limit, and the other spaces can be open to clients that the store refuses. So the
// other spaces get only half of the room that the store leaves, while the store demands credentials. Their locks have
// the reserve beyond that.

// keepsStoreRoom reports whether the store has room that other spaces cannot take.
func (s *State) keepsStoreRoom() bool { return s.rules.protectsStore() && s.store.IsClosed() }

// others returns the size of the other spaces together, and their limit. The store must have begun.
func (s *State) others() (bytes, limit int64) {
	own := int64(s.store.keys.space.bytes)
	importing := s.staging(update.StoreSpace)
	if importing != nil {
		own += importing.reserved
	}
	return s.bytes - own, (s.limit - own) / 2
}

// RoomOfOthers returns the bytes by which the other spaces can grow together; nil: the store keeps no room.
func (s *State) RoomOfOthers() *int {
	if !s.keepsStoreRoom() {
		return nil
	}
	bytes, limit := s.others()
	return new(clamp(max(limit-bytes, 0)))
}

// takesStoreRoom reports whether a space would take room from the store if it grew by n bytes.
func (s *State) takesStoreRoom(space string, n int64) bool {
	if !s.keepsStoreRoom() || space == update.StoreSpace {
		return false
	}
	bytes, limit := s.others()
	return bytes+n > limit
}

// moveOthersCeiling is moveCeiling for the other spaces, whose limit falls when the store grows.
func (s *State) moveOthersCeiling() {
	if !s.rules.protectsStore() || s.store == nil {
		return
	}
	bytes, limit := s.others()
	if !s.store.IsClosed() {
		s.store.othersCeiling = bytes
	}
	s.store.othersCeiling = max(limit, min(s.store.othersCeiling, bytes))
}

// exceedsOthersReserve reports whether a space has taken room from the store beyond the reserve.
func (s *State) exceedsOthersReserve(space string) bool {
	if !s.takesStoreRoom(space, 0) {
		return false
	}
	bytes, _ := s.others()
	return bytes-ReserveBytes > s.store.othersCeiling
}

// storeRoomText explains the limit of the other spaces.
func (s *State) storeRoomText() string {
	_, limit := s.others()
	return fmt.Sprintf("etcd's keys need credentials, so the other spaces get only half of the room that these keys "+
		"leave (%s); delete keys that are not needed, or raise DataLimit", sizeText(max(limit, 0)))
}
