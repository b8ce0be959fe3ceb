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

// NeedsSync reports whether a sync would make a store a copy of the base, or lets it take part in the next trim. While
// the log is full, any trim is worth a sync.
func (l *Log) NeedsSync(s *Store, limit uint64) bool {
	covers := func(index uint64) bool { return s.Synced < index && index <= s.Index }
	due := l.due(limit)
	if l.Size() < limit {
		due = due[max(len(due)-1, 0):]
	}
	return covers(l.Base.Index) || slices.ContainsFunc(due, func(c Cursor) bool { return covers(c.Index) })
}

// NearsTrim reports whether enough stores run for a trim, and one that it lacks has advanced since earlier entries.
func (l *Log) NearsTrim(before []Store, limit uint64) bool {
	due := l.due(limit)
	counting, hasAdvanced := 0, false
	for _, s := range l.Stores {
		if s.State == Waiting || (!l.countsAll() && !has(l.Roster.Names, s.Name)) {
			continue
		}
		counting++
		isAhead := func(old Store) bool {
			isNeeded := old.ID == s.ID && len(due) > 0 && (old.State != Ready || old.Synced < due[0].Index)
			return isNeeded && (s.Index > old.Index || s.Received > old.Received || s.Synced > old.Synced)
		}
		hasAdvanced = hasAdvanced || slices.ContainsFunc(before, isAhead)
	}
	return hasAdvanced && counting >= l.Base.Copies
}

// Durable returns the stores that have synced the base and agree with each other, with the highest synced index first.
func Durable(base *Base, stores []Store) []Store { return chooseDurable(base, stores, stores) }

// durableAmong is Durable for the stores with some sorted names. It has each name once.
func durableAmong(base *Base, names []string, stores []Store) []Store {
	members := slices.DeleteFunc(slices.Clone(stores), func(s Store) bool { return !has(names, s.Name) })
	isSeen := map[string]bool{}
	return slices.DeleteFunc(chooseDurable(base, members, stores), func(s Store) bool {
		wasSeen := isSeen[s.Name]
		isSeen[s.Name] = true
		return wasSeen
	})
}

func chooseDurable(base *Base, candidates, stores []Store) (chosen []Store) {
	sorted := slices.Clone(candidates)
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
	durable := l.Holders(stores)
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
