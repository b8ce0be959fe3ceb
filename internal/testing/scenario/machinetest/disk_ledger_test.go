// SPDX-License-Identifier: Apache-2.0

package machinetest

import (
	"encoding/json"
	"errors"
	"io"
	"time"

	"evensong/internal/proto/disklog"
	"evensong/replicated"
)

// A ledgerEntry is an operation at its place in a history, and so also the state after it.
type ledgerEntry struct {
	number  int // place in diskTrial.entries
	count   int // of the operations up to this one
	id      uint64
	version int
}

// ledgerState is the content of a store.
type ledgerState struct {
	mark   string
	last   *ledgerEntry
	upload *upload // the content is this backup, and has its mark
}

// A volume is the disk of a store. It outlives the runs of its program. The mutex of the trial guards it.
type volume struct {
	dir               string
	owner             string // the member that has last used it
	committed, synced ledgerState
	highest           map[uint64]uint64 // by the ID of the state machine: the highest index that was ever synced

	restores, restored    int // calls of Restore that have begun, and that have succeeded
	applyTime, commitTime time.Duration
	syncTime, restoreTime time.Duration
	failsIn               string // the method that returns an error
	hangsIn               string // the method that waits
	isWrong               bool   // Apply returns other results than in the other stores
}

// A ledger is the store of one run of a program. It loses the commits since the last Sync in a power failure, and its
// Restore does not sync. Its methods check the invariants that a store can see. The mutex of the trial guards it.
type ledger struct {
	*volume
	x    *diskTrial
	name string
	dead chan struct{} // closed when the program has been killed

	open    *ledgerEntry // the last operation of the open transaction; nil: there is none
	running map[string]int
	written int // bytes of the snapshot that it is writing
}

var (
	errKilled    = errors.New("the program is dead")
	errDiskFault = errors.New("the test has broken the disk")
)

// mayOverlap has the pairs of calls that may run side by side, in one of their two orders.
var mayOverlap = map[[2]string]bool{
	{"Sync", "Apply"}: true, {"Sync", "Commit"}: true, {"Sync", "Freeze"}: true, {"Sync", "write"}: true,
	{"write", "Apply"}: true, {"write", "Commit"}: true,
}

// call runs a method of the store. body runs with the mutex of the trial, which only pause releases.
func (l *ledger) call(method string, body func() error) error {
	l.x.Lock()
	defer l.x.Unlock()
	if isClosed(l.dead) {
		return errKilled
	}
	for other, calls := range l.running {
		if calls > 0 && !mayOverlap[[2]string{method, other}] && !mayOverlap[[2]string{other, method}] {
			l.x.Violate("CALLS", "%s: %s runs beside %s", l.name, method, other)
		}
	}
	if l.failsIn == method {
		l.x.Count("failed store")
		return errDiskFault
	}
	l.running[method]++
	defer func() { l.running[method]-- }()
	for l.hangsIn == method {
		err := l.pause(callPause)
		if err != nil {
			return err
		}
	}
	return body()
}

// unlocked runs a call that waits. It returns errKilled if the program has died meanwhile.
func (l *ledger) unlocked(call func() error) error {
	l.x.Unlock()
	err := call()
	l.x.Lock()
	if isClosed(l.dead) {
		return errKilled
	}
	return err
}

func (l *ledger) pause(d time.Duration) error {
	if d == 0 {
		return nil
	}
	return l.unlocked(func() error {
		select {
		case <-time.After(d):
		case <-l.dead:
		}
		return nil
	})
}

// mayChange checks that the store belongs to the state machine, and has no operation that the log has lost.
func (l *ledger) mayChange(method, ruleOfFork string) {
	x, s := l.x, l.committed
	switch {
	case s.mark != "" && disklog.ParseMark(s.mark).ID != x.id:
		x.Violate("FOREIGN", "%s: %s changes a store with the mark %q", l.name, method, s.mark)
	case !x.includes(s.last):
		x.Violate(ruleOfFork, "%s: %s changes a store with operations that the log has lost", l.name, method)
	}
}

func (l *ledger) Resume() (mark string, err error) {
	err = l.call("Resume", func() error {
		l.open, mark = nil, l.committed.mark
		return nil
	})
	return mark, err
}

func (l *ledger) head() *ledgerEntry {
	if l.open != nil {
		return l.open
	}
	return l.committed.last
}

// apply returns the place of an operation in the history.
func (l *ledger) apply(at replicated.Moment, id uint64) (place int, err error) {
	err = l.call("Apply", func() error {
		if l.open == nil && l.committed.mark != "" {
			l.mayChange("Apply", "GAP")
		}
		l.open = l.x.extend(l.name, l.head(), id, at.Version)
		place = l.open.count
		if l.isWrong {
			place = -place
		}
		return l.pause(l.applyTime)
	})
	return place, err
}

func (l *ledger) Commit(text string) error {
	return l.call("Commit", func() error {
		err := l.pause(l.commitTime)
		if err != nil {
			return err
		}
		x := l.x
		mark, last := disklog.ParseMark(text), l.head()
		if mark.ID == x.id {
			l.mayChange("Commit", "GAP")
		} else {
			x.begin(l, mark)
		}
		count := int(mark.Index) - x.offset
		if mark.Index < x.skipped {
			count++
		}
		switch {
		case count < last.count:
			x.Violate("ONCE", "%s: the store has %d operations, and its mark names %d", l.name, last.count, count)
		case count > last.count:
			x.Violate("GAP", "%s: the store has %d operations, and its mark names %d", l.name, last.count, count)
		}
		l.committed, l.open = ledgerState{mark: text, last: last}, nil
		x.show(last.count)
		return nil
	})
}

// Sync covers only the commits from before its call.
func (l *ledger) Sync() error {
	return l.call("Sync", func() error {
		state := l.committed
		err := l.pause(l.syncTime)
		if err == nil {
			l.flush(state)
		}
		return err
	})
}

func (v *volume) flush(state ledgerState) {
	mark := disklog.ParseMark(state.mark)
	v.synced = state
	v.highest[mark.ID] = max(v.highest[mark.ID], mark.Index)
}

// ledgerSnapshot is the head of a snapshot. Padding follows.
type ledgerSnapshot struct {
	Mark  string
	Entry int
}

// maxLead bounds how far a donor may get ahead of a receiver that reads nothing.
const maxLead = 64 << 10

func (l *ledger) Freeze() func(io.Writer) error {
	var head []byte
	err := l.call("Freeze", func() error {
		if l.open != nil || l.isWrong {
			l.x.Violate("ONCE", "%s: Freeze meets an open transaction, or a store that has diverged", l.name)
		}
		head, _ = json.Marshal(ledgerSnapshot{l.committed.mark, l.committed.last.number})
		return nil
	})
	return func(w io.Writer) error {
		if err != nil {
			return err
		}
		return l.call("write", func() error { return l.write(w, head) })
	}
}

func (l *ledger) write(w io.Writer, head []byte) (err error) {
	defer func() { l.written = 0 }()
	padding := make([]byte, 8<<10)
	for part := head; l.written < l.x.snapshotBytes && err == nil; part = padding {
		l.written += len(part)
		l.x.lead = max(l.x.lead, l.written)
		err = l.unlocked(func() error {
			_, err := w.Write(part)
			return err
		})
	}
	return err
}

func (l *ledger) Restore(r io.Reader) error {
	return l.call("Restore", func() error {
		x := l.x
		l.restores++
		l.mayChange("Restore", "FOREIGN")
		own := disklog.ParseMark(l.committed.mark)
		if own.ID != 0 && own.Index >= x.base {
			x.Violate("FOREIGN", "%s: Restore replaces index %d, but the log begins at %d", l.name, own.Index, x.base)
		}
		var head ledgerSnapshot
		err := l.pause(l.restoreTime)
		if err == nil {
			err = l.unlocked(func() error {
				err := json.NewDecoder(r).Decode(&head)
				_, rest := io.Copy(io.Discard, r)
				return errors.Join(err, rest)
			})
		}
		if err != nil {
			x.Count("broken transfer")
			return err
		}
		state := ledgerState{mark: head.Mark, last: x.entries[head.Entry]}
		if !x.includes(state.last) || state.last.count < l.committed.last.count {
			x.Violate("NEWEST", "%s: the snapshot %q replaces the store %q", l.name, state.mark, l.committed.mark)
		}
		l.committed = state
		l.restored++
		x.Count("transfer")
		return nil
	})
}

// The program has two releases. The second one has other rules, a further field, and another type of results.
type (
	firstLedger  struct{ *ledger }
	secondLedger struct{ *ledger }

	firstOperation struct {
		ID      uint64
		Padding string
	}
	secondOperation struct {
		ID      uint64
		Padding string
		Tag     string `json:",omitzero"`
	}
	secondResult struct{ Place int }
)

func (l firstLedger) Apply(at replicated.Moment, op firstOperation) (int, error) {
	return l.apply(at, op.ID)
}

func (l secondLedger) Apply(at replicated.Moment, op secondOperation) (secondResult, error) {
	place, err := l.apply(at, op.ID)
	return secondResult{place}, err
}

func (secondLedger) Version() int { return 1 }
