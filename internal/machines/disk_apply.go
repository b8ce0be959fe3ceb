// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"time"

	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
	"evensong/internal/shared/backlog"
	"evensong/internal/shared/inbox"
	"evensong/internal/shared/storedir"
)

// An applier passes the backlog to the store.
type applier struct {
	*diskCopy
	base      disklog.Base    // at the opening. Its ID, epoch and skips hold until the copy stops
	stored    disklog.Content // of the last commit
	point     disklog.Point   // of the open transaction
	isChecked bool            // the log has passed the store's point, with the same chain
	spared    disklog.Mark    // that spare has saved
	noted     uint64          // storedir.Notes.Term
	committed int             // operations since the opening
	moment    Moment
	random    rand.PCG

	// These fields wait for the next commit.
	updates uint64
	term    uint64 // of the last step at which the chain has confirmed the store
	hashes  []uint32
	answers []ownEntry
}

// An ownEntry has the results of an entry of this program.
type ownEntry struct {
	number  uint64
	results []result
}

func (f *diskCopy) applyAll() (err error) {
	a := &applier{diskCopy: f}
	a.base, err = f.attach()
	if err != nil {
		return err
	}
	f.view(func() { a.stored = f.own.Content })
	a.point = a.stored.Point
	f.saving.lock()
	a.noted = f.notes.Term
	f.saving.unlock()
	a.moment.Rand = rand.New(&a.random)
	f.wait(usualWait("it is opening"))
	f.start(f.keepSynced)
	if a.stored == (disklog.Content{}) { // the store holds the backup of a superseded restore
		err = a.transfer(a.base.Index)
	}
	var taken []backlog.Step
	for err == nil && f.why() == nil {
		clear(taken)
		taken, err = f.backlog.Take(taken[:0], f.ended)
		for steps := taken; err == nil && len(steps) > 0; {
			if a.lacksBefore(&steps[0]) {
				err = a.transfer(steps[0].Index)
			} else {
				steps, err = a.transaction(steps)
			}
		}
	}
	return err
}

// lacksBefore reports whether the log has dropped operations that the store lacks.
func (a *applier) lacksBefore(s *backlog.Step) bool { return s.Index > a.point.Index }

// transaction applies steps up to the first gap, commits them, and returns the others. It takes no further step after
// diskPause, so that the progress of a slow store shows, and its next sync permits a trim. After an opening,
// transactions begin with one entry and double, so that each opening narrows the range of a Commit that fails.
func (a *applier) transaction(steps []backlog.Step) (rest []backlog.Step, err error) {
	a.applying.lock()
	defer a.applying.unlock()
	err = a.why()
	for began := time.Now(); len(steps) > 0 && !a.lacksBefore(&steps[0]) && err == nil; {
		err = a.step(&steps[0])
		steps = steps[1:]
		if len(steps) > 0 && steps[0].Entry != nil && (len(a.hashes) > a.committed || time.Since(began) >= diskPause) {
			break
		}
	}
	if err == nil {
		err = a.withdrawHang()
	}
	if err == nil && a.isChecked && a.term != a.noted {
		a.noted, err = a.term, a.editNotes(func(n *storedir.Notes) { n.Term = a.term })
	}
	next := disklog.Content{Mark: disklog.Mark{ID: a.base.ID, Epoch: a.base.Epoch, Point: a.point}}
	if err == nil && a.isChecked && next != a.stored {
		err = a.commitStore(next.Mark)
		err = a.nameOperations(err)
		a.stored = next
		a.committed += len(a.hashes)
	}
	if err != nil {
		a.fail(stopped(err)) // before Freeze can meet the open transaction
		return nil, err
	}
	if a.isChecked {
		a.publishCommit()
	}
	return steps, nil
}

// nameOperations adds the operations of the open transaction to an error of Commit.
func (a *applier) nameOperations(err error) error {
	if err == nil {
		return nil
	}
	last := a.point.Index
	for first := last + 1 - uint64(len(a.hashes)); first <= last; first++ {
		if !a.base.Skipped(first) {
			return fmt.Errorf("operations %d to %d: %w; each opening narrows this range; if it stays the same at all "+
				"members, correct the program or call SkipOperation for %[1]d", first, last, err)
		}
	}
	return err
}

// withdrawHang returns nil if the transaction may commit. After a report that Apply hangs, an operator may skip the
// operation. Only a newer entry proves that this has not happened, and prevents it.
func (a *applier) withdrawHang() error {
	a.mu.Lock()
	hasHung := a.hasHung
	a.hasHung, a.own.Stuck = false, 0
	a.mu.Unlock()
	for hasHung {
		moved := a.moves()
		var old disklog.Store
		a.view(func() { old = a.log.Store(a.own.ID) })
		isOwn := old.Written == 0 || old.Key == a.run.endpoint.Key
		if (isOwn && a.announce(old.Written) == nil) || a.pause(moved) != nil {
			break
		}
	}
	return a.why()
}

// publishCommit shows a commit to the callers and to the other goroutines.
func (a *applier) publishCommit() {
	a.mu.Lock()
	a.own.Content = a.stored
	a.results.Add(a.point.Index, a.hashes)
	hasJoined := !a.own.Follows()
	if hasJoined {
		a.own.State = disklog.CatchingUp
	}
	needsSync := hasJoined || a.log.NeedsSync(&a.own, a.logLimit())
	a.mu.Unlock()
	for _, e := range a.answers {
		a.deliver(e.number, e.results)
	}
	a.hashes, a.answers = a.hashes[:0], a.answers[:0]
	a.progress.advance(a.updates) // after deliver, because a caller without a result then gives up
	if hasJoined {
		a.move()
	}
	if needsSync {
		inbox.Wake(a.syncDue)
	}
}

// step applies those operations of a step that the store lacks.
func (a *applier) step(s *backlog.Step) error {
	if s.Entry == nil {
		return a.reachHead(s)
	}
	e, _ := update.ParseEnvelope(s.Entry) // follow has checked it
	isOwn := string(e.Sender) == a.programs.self
	var results []result
	at := s.Point
	for _, single := range e.Singles {
		isNext, err := a.isAt(at, s.Term)
		if err != nil {
			return err
		}
		isSkipped := a.base.Skipped(at.Index + 1)
		at.Advance(&single, isSkipped)
		if !isNext {
			continue
		}
		var r result
		if !isSkipped {
			r, err = a.operate(&single, at, isOwn)
		}
		if err != nil {
			return err
		}
		a.point = at
		a.hashes = append(a.hashes, disklog.HashResult(at.Index, r.encoded))
		if isOwn {
			results = append(results, r)
		}
	}
	if len(results) == s.Operations {
		a.answers = append(a.answers, ownEntry{e.Number, results})
	}
	return nil
}

// reachHead handles the end of an update.
func (a *applier) reachHead(s *backlog.Step) error {
	isHere, err := a.isAt(s.Point, s.Term)
	switch {
	case isHere:
		a.updates = max(a.updates, s.Updates)
	case err == nil && a.isChecked && s.Updates != 0: // a new copy of the log is shorter than the store
		return a.refuse(disklog.Forked(), a.stored.Mark)
	}
	return err
}

// isAt reports whether the store is at a point of the log. It refuses a store with another chain there.
func (a *applier) isAt(at disklog.Point, term uint64) (bool, error) {
	if at.Index != a.point.Index {
		return false, nil
	}
	if at != a.point {
		return false, a.refuse(disklog.Forked(), a.stored.Mark)
	}
	a.isChecked, a.term = true, term
	return true, nil
}

// operate applies the operation that leads to a point.
func (a *applier) operate(e *update.Envelope, after disklog.Point, isOwn bool) (result, error) {
	err := cmp.Or(a.why(), a.programs.knows(after.Version))
	if err != nil {
		return result{}, err
	}
	a.moment.set(e, &a.random)
	a.moment.Version = after.Version
	a.inApply.Store(after.Index)
	r, err := a.run.apply(a.moment, e.Operation, isOwn)
	a.inApply.Store(0)
	if err != nil {
		text := newSum(after.Index, 0, e.Operation)
		return r, fmt.Errorf("operation %s: %w; %s; %s", text.String(), err, reopenAdvice, skipAdvice)
	}
	return r, nil
}

// keepSynced syncs the store after its opening or a transfer, and whenever the base or a trim needs that.
func (f *diskCopy) keepSynced() error {
	for {
		select {
		case <-f.syncDue:
		case <-f.ended:
			return nil
		}
		var before disklog.Store
		var isNeeded bool
		f.view(func() { before, isNeeded = f.own, f.log.NeedsSync(&f.own, f.logLimit()) })
		if before.State == disklog.CatchingUp {
			isNeeded = f.reach(f.ctx) == nil
		}
		if isNeeded {
			err := f.syncUnlessReplaced(before.Generation)
			if err != nil {
				return err
			}
		}
	}
}

// syncUnlessReplaced syncs the content with a generation, which is ready afterwards.
func (f *diskCopy) syncUnlessReplaced(generation uint32) error {
	f.syncing.lock()
	defer f.syncing.unlock()
	isSame := func() bool { return f.own.Follows() && f.own.Generation == generation }
	var index uint64 // from before the call, which may not cover later commits
	var maySync bool
	f.view(func() { index, maySync = f.own.Index, isSame() })
	if !maySync || f.why() != nil {
		return nil
	}
	err := f.syncStore()
	if err != nil {
		return err
	}
	f.change(func() {
		if isSame() {
			f.own.State, f.own.Synced = disklog.Ready, index
		}
	})
	return nil
}
