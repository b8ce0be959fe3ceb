// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"math"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/update"
)

// A compaction only moves a number. Each later update removes some of the records before that revision, so none takes
// long. The records of the revision itself stay for watchers. Those of a client's compaction lose the
// entries that they have replaced: no read or event shows these.

const (
	// historyShare is the part of the data's limit that the history may take in addition.
	historyShare = 4
	// Each update removes a step of compacted records, or of too large a history. The step is twice the update's size,
	// and operationStep for each of its operations. That is more than the update adds, together with the later delete
	// of its keys.
	operationStep = 512
	// emptyOperations is the number of operations for an update that only trims.
	emptyOperations = 32
	// mostRecordCost bounds what a record counts against that step. Removing a long value costs no extra time.
	mostRecordCost = 256
	// allStripped as the index of Store.requested spares each later update a search.
	allStripped = math.MaxUint32
)

// compact gives up the history before a revision. Only an earlier compaction of a client makes it fail.
// A client cannot know how far the store has compacted itself.
func (s *State) compact(revision int64) error {
	st := s.store
	last := st.compacted
	if s.rules.tracksCompactions() {
		last = st.requested.Revision
	}
	switch {
	case revision <= last:
		return ErrCompacted
	case revision > st.revision:
		return ErrFuture
	}
	st.compacted = max(st.compacted, revision)
	if s.rules.tracksCompactions() {
		st.requested = Moment{Revision: revision}
	}
	return nil
}

// trimHistory removes some compacted records, and compacts a history that is too large. It runs before an update, so
// the answer to the previous update has already read its records. The newest revision always stays.
func (s *State) trimHistory(u *update.Parsed, encoded []byte) {
	st := s.store
	hasWork := st.hasCompactedRecords() || st.hasRequestedRecords() || s.ExcessHistory() > 0
	if !hasWork {
		return
	}
	step := compactedStep
	mostCost := math.MaxInt
	if s.rules.trimsByUpdate() {
		step = 2*len(encoded) + operationStep*operationsOf(u, encoded)
		mostCost = mostRecordCost
	}
	for step > 0 && st.hasCompactedRecords() {
		step -= min(s.removeRecord(st.byTime.First()), mostCost)
	}
	for step > 0 && st.hasRequestedRecords() { // no older record is left
		step -= min(s.stripRecord(), mostCost)
	}
	excess := s.ExcessHistory()
	due := s.dueExcess(excess)
	for excess > 0 && max(step, due) > 0 && st.hasOlderRecords() {
		st.compacted = max(st.compacted, st.oldest()+1)
		size := s.removeRecord(st.byTime.First())
		excess -= size
		due -= size
		step -= min(size, mostCost)
	}
}

// dueExcess returns the bytes of excess history that an update removes, whatever its step. A short update can add any
// number of bytes. Removing half of the excess keeps up with any series of such updates. The history may
// first use the room that the data leaves, as the values of a large delete do.
func (s *State) dueExcess(excess int) int {
	if !s.rules.trimsByUpdate() {
		return max(excessStep, excess/2)
	}
	return (max(excess, 0) - max(s.Room(), 0)) / 2
}

// operationsOf counts the operations of an update, for its step through the history.
func operationsOf(u *update.Parsed, encoded []byte) int {
	if u.Verb != update.VerbStore {
		return Work(encoded)
	}
	r := storeReader{Reader: binfmt.Reader{Rest: u.Value}, skims: true}
	verb := StoreVerb(r.Byte())
	if verb == StoreTxn {
		r.txn(&Txn{}, 1)
	} else if verb == StoreRenew && r.count() == 0 {
		return emptyOperations
	}
	return max(r.items, 1)
}

// hasOlderRecords reports whether the history has more than the newest revision.
func (st *Store) hasOlderRecords() bool { return st.byTime.Len() > 0 && st.oldest() < st.revision }

func (st *Store) hasCompactedRecords() bool { return st.byTime.Len() > 0 && st.oldest() < st.compacted }

// hasRequestedRecords reports whether the history begins with the revision of a client's compaction, and stripRecord
// has not passed all its records.
func (st *Store) hasRequestedRecords() bool {
	var row [momentBytes]byte
	mayHaveMore := st.requested.Index != allStripped && st.byTime.Len() > 0
	return mayHaveMore && st.oldest() == st.requested.Revision && st.byTime.Find(st.requested.append(row[:0])).Found()
}

// stripRecord takes the replaced entry out of the next record of a client's compaction. It returns the record's former
// size. If a revision changes a key twice, the second record stays whole: it has the value of the first event.
func (s *State) stripRecord() int {
	st := s.store
	twin := st.byTime.Get(st.byTime.Find(st.requested.append(nil)))
	st.requested.Index++
	if !st.hasRequestedRecords() {
		st.requested.Index = allStripped
	}
	records := recordsOf(twin.Value[1:])
	first := st.byKey.Seek(records)
	place := st.byKey.Find(append(records, twin.Key...))
	row, tail := st.byKey.Get(place), place.Ref().Tail()
	size := recordSize(row.Key, row.Value) + len(tail)
	if bytes.Equal(first.Key(), row.Key) {
		st.historyBytes -= len(row.Value) + len(tail) - 1
		s.setRow(&st.byKey, row.Key, row.Value[:1])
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
func (st *Store) oldest() int64 { return momentOf(st.byTime.FirstKey()).Revision }
