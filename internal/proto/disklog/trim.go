// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"cmp"
	"slices"
)

// DefaultLogBytes is the limit of a log without a setting.
const DefaultLogBytes = 64 << 20

// MinLogBytes is the least limit of a log, also in full data.
const MinLogBytes = 4 << 10

// Permitted returns the longest log that a program permits: its setting, and at most half of the log and the free
// capacity together. So several logs share the data, and leave capacity for other objects.
func Permitted(setting, size uint64, free int) uint64 {
	return max(min(setting, uint64(max(int64(size)+int64(free), 0))/2), MinLogBytes)
}

// Limit returns the size at which the log is full. The least limit of all programs counts, because a trim needs them
// to sync.
func (l *Log) Limit(own uint64) uint64 {
	for i := range l.Stores {
		own = min(own, l.Stores[i].LogBytes)
	}
	return max(own, MinLogBytes)
}

// candidates returns the places where a trim is due, oldest first. A trim is due at three quarters of the limit. It
// keeps half of the limit for absent members, unless large entries would then leave the log too long.
func (l *Log) candidates(limit uint64) []Cursor {
	kept := func(c Cursor) uint64 { return l.Head.Bytes - c.Bytes }
	size := l.Size()
	for i, stop := range l.stops {
		if size < limit/4*3 && kept(stop) < limit/2 {
			return l.stops[:i]
		}
		size = kept(stop)
	}
	if size < limit/4*3 {
		return l.stops
	}
	return append(slices.Clip(l.stops), l.Head)
}

// due is candidates for a log that is long enough.
func (l *Log) due(limit uint64) []Cursor {
	if l.Size() < limit/4*3 {
		return nil
	}
	return l.candidates(limit)
}

// NeedsSync reports whether the next trim needs a sync of a store, and whether the store is far enough for that.
func (l *Log) NeedsSync(s *Store, limit uint64) bool {
	due := l.due(limit)
	if len(due) == 0 {
		return false
	}
	goal := due[len(due)-1].Index
	return s.Synced < goal && s.Index >= goal
}

// Durable returns the stores that have synced the base and agree with each other, with the highest synced index first.
func Durable(base *Base, stores []Store) (chosen []Store) {
	sorted := slices.Clone(stores)
	slices.SortStableFunc(sorted, func(a, b Store) int { return cmp.Compare(b.Synced, a.Synced) })
	for _, s := range sorted {
		hasBase := s.State == Ready && s.Mark.ID == base.ID && s.Synced >= base.Index
		isRival := slices.ContainsFunc(chosen, func(other Store) bool { return Disagree(&s, &other) })
		if hasBase && !isRival && Outvoters(&s, stores) == nil {
			chosen = append(chosen, s)
		}
	}
	return chosen
}

// Trim returns the next base, and the last position that it drops. ok is false if no trim is due or safe. The
// transaction must check the version of the base.
//
// After an adoption, the first result only notes that enough stores have the base.
func (l *Log) Trim(stores []Store, limit uint64) (next Base, position uint64, ok bool) {
	durable := Durable(&l.Base, stores)
	if !l.HasBegun() || len(durable) < l.Base.Copies {
		return Base{}, 0, false
	}
	synced := durable[l.Base.Copies-1].Synced
	next, position = l.Base, l.BasePosition
	next.Adopter = 0
	for _, c := range l.due(limit) {
		if c.Index <= synced {
			next.Point, next.Bytes = c.Point, c.Bytes
			position = c.Position
		}
	}
	next.Skips = slices.DeleteFunc(slices.Clone(next.Skips), func(index uint64) bool { return index <= next.Index })
	return next, position, position > l.BasePosition || l.Base.Adopter != 0
}
