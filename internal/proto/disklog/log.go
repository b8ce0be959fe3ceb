// SPDX-License-Identifier: Apache-2.0

package disklog

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"evensong/internal/proto/update"
)

// A Cursor is a place in the log.
type Cursor struct {
	Point
	Position uint64 // of the last entry before it, in the daemons' data
	Bytes    uint64 // of all entries before it, including the trimmed ones
}

// A Log is a program's view of the log. It keeps no operations. Set the first three fields, and then pass it the
// base before the operations. Methods must not be called concurrently, unless they only read.
type Log struct {
	DataEpoch update.Epoch // of the daemons' data
	// IsAfterConflict says that the daemons have begun DataEpoch by themselves, because one of them had updates that
	// the others lack.
	IsAfterConflict bool
	Watched         uint64 // the log remembers its point at this index, to check a store against it

	Born         uint64 // version of update.BornKey; zero: there is no log
	Base         Base
	BaseVersion  uint64 // of update.BaseKey; zero: there is no base
	BasePosition uint64 // entries up to this position are trimmed
	Head         Cursor
	Stores       []Store // sorted by ID
	Roster       Roster
	Restore      Restore
	HasRoster    bool // false: an import has written the log, or only programs of release 0.7.0 have opened it

	choice       int  // the value of CopiesKey
	hasChoice    bool // the log has that key
	identities   map[string]identity
	terms        []term
	termsVersion uint64

	refused    map[string]refusalNote // by the name of the member
	origin     update.Epoch           // the value of OriginKey
	atWatched  Point
	hasWatched bool     // atWatched is valid
	stops      []Cursor // places after the base where this program can trim
}

// Set handles an entry that is no operation. It ignores unknown keys.
func (l *Log) Set(key string, value []byte, version uint64) (err error) {
	switch {
	case key == update.BornKey:
		l.Born = version
	case key == update.BaseKey:
		return l.setBase(value, version)
	case key == OriginKey:
		origin, _ := strconv.ParseUint(string(value), 10, 64) // any other value begins a new epoch, which is safe
		l.origin = update.Epoch(origin)
	case key == RosterKey:
		l.Roster, err = ParseRoster(value)
		l.HasRoster = err == nil
	case key == CopiesKey:
		l.choice, err = parseChoice(value)
		l.hasChoice = err == nil
	case key == identitiesKey:
		l.identities, err = parseIdentities(value)
	case key == TermsKey:
		l.terms, err = parseTerms(value)
		l.termsVersion = version
	case key == RestoreKey:
		l.Restore, err = parseRestore(value)
	case strings.HasPrefix(key, refusedKey):
		if l.refused == nil {
			l.refused = map[string]refusalNote{}
		}
		l.refused[key[len(refusedKey):]] = refusalNote{string(value) == forkNote, version}
	case strings.HasPrefix(key, StoreKey):
		s, err := ParseStore(key, value, version)
		if err != nil {
			return err
		}
		l.Stores = withStore(l.Stores, s)
	}
	return err
}

// Delete handles the deletion of a store's entry, of the note of a refusal, or of the record of a restore. It ignores
// other keys.
func (l *Log) Delete(key string) {
	if key == RestoreKey {
		l.Restore = Restore{}
	}
	if name, isNote := strings.CutPrefix(key, refusedKey); isNote {
		delete(l.refused, name)
	}
	l.Stores = slices.DeleteFunc(l.Stores, func(s Store) bool { return s.EntryKey() == key })
}

// withStore adds or replaces an entry in a sorted list.
func withStore(stores []Store, s Store) []Store {
	i, isKnown := slices.BinarySearchFunc(stores, s, func(a, b Store) int { return cmp.Compare(a.ID, b.ID) })
	if isKnown {
		stores[i] = s
		return stores
	}
	return slices.Insert(stores, i, s)
}

// Store returns the entry of a store. It is zero if the store does not run.
func (l *Log) Store(id uint64) Store {
	for _, s := range l.Stores {
		if s.ID == id {
			return s
		}
	}
	return Store{}
}

// StoresWith returns the entries, with a newer report in place of one of them.
func (l *Log) StoresWith(own Store) []Store { return withStore(slices.Clone(l.Stores), own) }

func (l *Log) setBase(value []byte, version uint64) error {
	base, position, err := ParseBase(value)
	if err != nil {
		return err
	}
	if l.BaseVersion == 0 {
		l.Head = Cursor{base.Point, position, base.Bytes}
		l.watch()
	}
	l.Base = base
	l.BaseVersion, l.BasePosition = version, position
	l.stops = slices.DeleteFunc(l.stops, func(stop Cursor) bool { return stop.Position <= position })
	return nil
}

func (l *Log) watch() {
	if l.Head.Index == l.Watched {
		l.atWatched, l.hasWatched = l.Head.Point, true
	}
}

// stopsPerLog is how many places for a trim a full log has.
const stopsPerLog = 64

// Append advances the head by an entry of so many bytes. It reports whether the log has grown enough for another look
// at [Log.NeedsSync] and [Log.Trim]. limit is a result of [Log.Limit].
func (l *Log) Append(position uint64, e *update.Envelope, bytes, limit uint64) (hasGrown bool) {
	for _, single := range e.Singles {
		l.Head.Advance(&single, l.Base.Skipped(l.Head.Index+1))
		l.watch()
	}
	last := l.Base.Bytes
	if len(l.stops) > 0 {
		last = l.stops[len(l.stops)-1].Bytes
	}
	l.Head.Position = position
	l.Head.Bytes += bytes
	hasGrown = l.Head.Bytes-last > limit/stopsPerLog
	if hasGrown {
		l.stops = append(l.stops, l.Head)
	}
	return hasGrown || l.Size() >= limit
}

// Size returns the bytes of the entries after the base.
func (l *Log) Size() uint64 { return l.Head.Bytes - min(l.Base.Bytes, l.Head.Bytes) }

// HasBegun reports whether stores may follow the log: it exists, and no recovery or import has happened in its epoch.
func (l *Log) HasBegun() bool { return l.Born != 0 && l.origin == l.DataEpoch }

// forkedOrigin takes the place of the origin from a fork until the next epoch. No data has this epoch.
const forkedOrigin = update.Epoch(math.MaxUint64)

// HasForked reports whether the daemons have noticed a fork: they had continued without updates that one of them has
// brought back. A store from before that may have other operations than the log, at any index.
func (l *Log) HasForked() bool { return l.IsAfterConflict || l.isForkPending() }

// isForkPending reports whether the daemons have noticed a fork since the epoch of the log has begun.
func (l *Log) isForkPending() bool {
	isOtherData := l.origin != 0 && l.origin != l.DataEpoch
	return isOtherData && (l.IsAfterConflict || l.origin == forkedOrigin)
}

// Origin returns the value of OriginKey for an epoch that begins in the daemons' present data.
func (l *Log) Origin() []byte { return strconv.AppendUint(nil, uint64(l.DataEpoch), 10) }

// Incarnation changes whenever an operator creates, deletes, recovers or imports the log.
func (l *Log) Incarnation() uint64 { return mix(mix(1, uint64(l.DataEpoch)), l.Born) }
