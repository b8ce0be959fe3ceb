// SPDX-License-Identifier: Apache-2.0

package scenario

import (
	"bytes"
	"cmp"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"evensong/internal/shared/backupfile"
)

// A ledger checks the promise to an operator. It knows the results of the calls and the contents of the stores, and
// asks the product nothing.
//
//	KEPT    each acknowledged operation is in the end in each store, unless the operator has accepted its loss. So
//	        it also judges the rule PERMITTED
//	SPARED  no transfer destroys the only copy of an acknowledged operation, even after the cluster has lost that
//	ONCE    no store has an operation twice
//
// The mutex of the scenario guards it, and its methods take that.
type ledger struct {
	*Scenario
	operations []operation            // by ID
	stores     map[*Store[[]int]]bool // that exist, including those that were moved aside
	rollsBack  bool

	hasRecovered, hasRestored atomic.Bool
}

type operation struct {
	isAcknowledged bool
	mayBeLost      bool   // by a recovery or a restored volume, until all members have it again
	isUnwanted     bool   // the operator has rolled back to a backup without it
	lostBy         string // the last step that has destroyed the only store with it
}

// begin returns the ID of a new operation.
func (l *ledger) begin() int {
	l.Lock()
	defer l.Unlock()
	l.operations = append(l.operations, operation{})
	return len(l.operations) - 1
}

func (l *ledger) acknowledge(id int) {
	l.Lock()
	defer l.Unlock()
	l.operations[id].isAcknowledged = true
}

// swap gives a member another store, or none, and destroys the old one. step names the cause if that may lose data.
func (l *ledger) swap(m *member, next *Store[[]int], step string) {
	l.Lock()
	defer l.Unlock()
	old := m.store
	m.store = next
	delete(l.stores, old)
	if next != nil {
		l.stores[next] = true
	}
	if step != "" {
		for _, id := range l.missing(old.Committed().State, nil) {
			l.operations[id].lostBy = step
		}
	}
}

// keep adds a copy of a store that the operator moves aside.
func (l *ledger) keep(s *Store[[]int]) {
	l.Lock()
	defer l.Unlock()
	l.stores[&Store[[]int]{committed: s.Committed()}] = true
}

// missing returns the acknowledged operations of a list that no store has, apart from one. The caller holds the mutex.
func (l *ledger) missing(ids []int, except *Store[[]int]) []int {
	isStored := make([]bool, len(l.operations))
	for s := range l.stores {
		for _, id := range s.Committed().State {
			isStored[id] = isStored[id] || s != except
		}
	}
	return slices.DeleteFunc(slices.Clone(ids), func(id int) bool {
		return isStored[id] || !l.operations[id].isAcknowledged || l.operations[id].isUnwanted
	})
}

// accept notes that the operator accepts the loss of each earlier operation that none of some members has.
func (l *ledger) accept(members ...*member) {
	var kept []int
	for _, m := range members {
		kept = append(kept, m.store.Committed().State...)
	}
	l.markOthers(kept, func(o *operation) { o.mayBeLost = true })
}

// confirm withdraws the excuses for the operations that all members have.
func (l *ledger) confirm(members []*member) {
	l.Lock()
	defer l.Unlock()
	copies := map[int]int{}
	for _, m := range members {
		for _, id := range m.store.Committed().State {
			if copies[id]++; copies[id] == len(members) {
				l.operations[id].mayBeLost, l.operations[id].lostBy = false, ""
			}
		}
	}
}

// blame names the cause for the loss of each earlier operation that a member lacks.
func (l *ledger) blame(m *member, step string) {
	l.markOthers(m.store.Committed().State, func(o *operation) { o.lostBy = step })
}

// rollBack notes that the operator wants to lose the operations that a backup lacks, until it calls the result.
func (l *ledger) rollBack(backup []int) (done func()) {
	l.Locked(func() { l.rollsBack = true })
	return func() {
		l.markOthers(backup, func(o *operation) { o.isUnwanted = true })
		l.Locked(func() { l.rollsBack = false })
	}
}

func (l *ledger) markOthers(kept []int, mark func(*operation)) {
	l.Lock()
	defer l.Unlock()
	for id := range l.operations {
		if !slices.Contains(kept, id) {
			mark(&l.operations[id])
		}
	}
}

// judgeTransfer checks SPARED. dir has the backups that the member has saved.
func (l *ledger) judgeTransfer(name, dir string, store *Store[[]int], old, next []int) {
	kept := slices.Clone(next)
	files, _ := filepath.Glob(filepath.Join(dir, "*.backup"))
	for _, path := range files {
		file, _ := os.ReadFile(path)
		saved, _ := readBackup(file)
		kept = append(kept, saved...)
	}
	l.Lock()
	defer l.Unlock()
	l.Count("transfer")
	lost := slices.DeleteFunc(l.missing(old, store), func(id int) bool { return slices.Contains(next, id) })
	switch {
	case l.rollsBack:
	case slices.ContainsFunc(lost, func(id int) bool { return !slices.Contains(kept, id) }):
		l.Violate("SPARED", "a transfer replaces the only store with %d acknowledged operations, at %s", len(lost), name)
	case len(lost) > 0:
		l.Count("saved store")
	case len(files) > 0 && !l.hasRestored.Load() && !l.hasRecovered.Load():
		l.Count("needlessly saved store")
	}
}

// readBackup returns the operations in a backup.
func readBackup(file []byte) ([]int, error) {
	var saved Content[[]int]
	r, err := backupfile.NewReader(bytes.NewReader(file))
	if err == nil {
		err = json.NewDecoder(r).Decode(&saved)
	}
	return saved.State, err
}

// judge checks KEPT and ONCE. served is the state of a member that serves. If it is nil, any store counts.
func (l *ledger) judge(served []int) {
	l.Lock()
	defer l.Unlock()
	var lost []int
	for id, o := range l.operations {
		if o.isAcknowledged && !o.mayBeLost && !o.isUnwanted && !slices.Contains(served, id) {
			lost = append(lost, id)
		}
	}
	if served == nil {
		lost = l.missing(lost, nil)
	}
	if len(lost) > 0 {
		l.Violate("KEPT", "%d acknowledged operations are lost, the first by: %s", len(lost),
			cmp.Or(l.operations[lost[0]].lostBy, "the cluster continues without them"))
	}
	if len(slices.Compact(slices.Sorted(slices.Values(served)))) < len(served) {
		l.Violate("ONCE", "a store has an operation twice: %v", served)
	}
}
