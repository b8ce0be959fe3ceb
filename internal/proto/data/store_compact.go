// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"math"
)

// A compaction only moves a number. Each later update removes some of the records before that revision, so none takes
// long. The records of the revision itself stay for watchers. With rules 3, those of a client's compaction lose the
// entries that they have replaced: no read or event shows these.

const (
	// historyShare is the part of the data's limit that the history may take in addition.
	historyShare = 4
	// Each update removes compactedStep bytes of compacted records, and excessStep bytes of too large a history.
	compactedStep = 4 << 10
	excessStep    = 4 << 20
	// With rules 4, the step for too large a history follows the size of the update, and begins at leastExcessStep. A
	// record counts at most mostRecordCost against it, because a long value is removed as quickly as a short one.
	leastExcessStep = 64 << 10
	mostRecordCost  = 256
	// historyGrowth is how many times its own size an update of many small keys can add to the history.
	historyGrowth = 16
	// allStripped as the index of Store.requested spares each later update a search.
	allStripped = math.MaxUint32
)

// compact gives up the history before a revision. With rules 3, only an earlier compaction of a client makes it fail.
// A client cannot know how far the store has compacted itself.
func (s *State) compact(revision int64) error {
	st := s.store
	last := st.compacted
	if s.rules >= 3 {
		last = st.requested.Revision
	}
	switch {
	case revision <= last:
		return ErrCompacted
	case revision > st.revision:
		return ErrFuture
	}
	st.compacted = max(st.compacted, revision)
	if s.rules >= 3 {
		st.requested = Moment{Revision: revision}
	}
	return nil
}

// trimHistory removes some compacted records, and compacts a history that is too large. It runs before an update, so
// the answer to the previous update has already read its records. The newest revision always stays.
func (s *State) trimHistory(updateBytes int) {
	st := s.store
	left := compactedStep
	for left > 0 && st.hasCompactedRecords() {
		left -= s.removeRecord(st.byTime.first())
	}
	for left > 0 && st.hasRequestedRecords() { // no older record is left
		left -= s.stripRecord()
	}
	excess := s.ExcessHistory()
	step, due := s.trimSteps(excess, updateBytes)
	for excess > 0 && max(step, due) > 0 && st.byTime.count > 0 && st.oldest() < st.revision {
		st.compacted = max(st.compacted, st.oldest()+1)
		size := s.removeRecord(st.byTime.first())
		excess -= size
		due -= size
		step -= min(size, mostRecordCost)
	}
}

// trimSteps returns the bounded step of an update through too large a history, and the bytes that it removes in any
// case. A short update can add any number of bytes, and removing half of the excess keeps up with each series of these.
// With rules 4, the history may first use the room that the data leaves, as the values of a large delete do.
func (s *State) trimSteps(excess, updateBytes int) (step, due int) {
	if s.rules < 4 {
		return 0, max(excessStep, excess/2)
	}
	step = min(leastExcessStep+historyGrowth*updateBytes, excessStep+2*updateBytes)
	return step, (max(excess, 0) - max(s.Room(), 0)) / 2
}

func (st *Store) hasCompactedRecords() bool { return st.byTime.count > 0 && st.oldest() < st.compacted }

// hasRequestedRecords reports whether the history begins with the revision of a client's compaction, and stripRecord
// has not passed all its records.
func (st *Store) hasRequestedRecords() bool {
	var row [momentBytes]byte
	mayHaveMore := st.requested.Index != allStripped && st.byTime.count > 0
	return mayHaveMore && st.oldest() == st.requested.Revision && st.byTime.find(st.requested.append(row[:0])).found
}

// stripRecord takes the replaced entry out of the next record of a client's compaction. It returns the record's former
// size. If a revision changes a key twice, the second record stays whole: it has the value of the first event.
func (s *State) stripRecord() int {
	st := s.store
	twin := st.byTime.get(st.byTime.find(st.requested.append(nil)))
	st.requested.Index++
	if !st.hasRequestedRecords() {
		st.requested.Index = allStripped
	}
	records := recordsOf(twin.value[1:])
	first := st.byKey.seek(records)
	row := st.byKey.get(st.byKey.find(append(records, twin.key...)))
	size := recordSize(row.key, row.value)
	if bytes.Equal(first.key(), row.key) {
		st.historyBytes -= len(row.value) - 1
		s.setRow(&st.byKey, row.key, row.value[:1])
	}
	return size
}

// Untrimmed returns the oldest revision with compacted bytes, or zero if there is none. The next updates remove them.
func (st *Store) Untrimmed() int64 {
	if st.hasCompactedRecords() || st.hasRequestedRecords() {
		return st.oldest()
	}
	return 0
}

// ExcessHistory returns the bytes by which the history exceeds its budget. The next updates remove them.
func (s *State) ExcessHistory() int { return s.store.HistoryBytes() - clamp(s.historyLimit()) }

// oldest returns the revision of the first record.
func (st *Store) oldest() int64 { return momentOf(st.byTime.firstKey()).Revision }
