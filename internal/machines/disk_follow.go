// SPDX-License-Identifier: Apache-2.0

package machines

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"evensong/internal/proto/disklog"
	"evensong/internal/proto/update"
	"evensong/internal/shared/backlog"
	"evensong/internal/shared/inbox"
)

// A rewordedError has other advice than its cause, which is for a state machine in memory.
type rewordedError struct {
	text  string
	cause error
}

func (e *rewordedError) Error() string { return e.text }
func (e *rewordedError) Unwrap() error { return e.cause }

var (
	errDiskDeleted = &rewordedError{"the state machine was deleted, and the store keeps its data; open it again, " +
		"and call AdoptStore for the store to continue with", errDeleted}
	errDiskReplaced = &rewordedError{"an operator has imported the log, or skipped an operation; open it again",
		errRestored}
)

// Show implements Contents.
func (f *diskCopy) Show() {
	if f.queue.show(&f.progress) > f.space.config.Limits.MaxQueued {
		f.fail(fmt.Errorf("%w: the disk of %q does not keep up with the operations", ErrSlow, f.run.config.Dir))
	}
}

// A follower passes the log to the backlog. It holds mu while it handles entries.
type follower struct {
	*diskCopy
	steps      []backlog.Step
	updates    uint64 // that it has handled
	hasChanged bool   // maintain has something to look at
	hasEntries bool   // the entries of the stores have changed
	hasWritten bool   // this copy of the log has a new operation of this program
	seen       uint64 // the highest head of the earlier copies
}

func (f *diskCopy) follow() error {
	w := &follower{diskCopy: f}
	for entries := f.take(); entries != nil; entries = f.take() {
		f.mu.Lock()
		err := w.handleAll(entries)
		if err != nil {
			f.fail(stopped(err)) // before another goroutine uses the log
		}
		f.mu.Unlock()
		if err != nil {
			return nil
		}
		err = w.finish(entries)
		if errors.Is(err, backlog.ErrFull) {
			return fmt.Errorf("%w: the store is %d GiB of operations behind", ErrSlow, backlog.MaxBytes>>30)
		}
		if err != nil {
			return fmt.Errorf("DiskConfig.Dir: %w", err)
		}
	}
	return nil
}

// finish passes the steps on, and wakes the goroutines that wait for the entries.
func (w *follower) finish(entries []logEntry) (err error) {
	for i := range entries {
		if entries[i].reached != nil {
			entries[i].reached()
		}
	}
	if len(w.steps) > 0 {
		err = w.backlog.Push(w.steps)
	}
	clear(w.steps)
	w.steps = w.steps[:0]
	if cap(w.steps) > maxReused { // a new copy has a step for each entry of the log
		w.steps = nil
	}
	if w.hasChanged {
		w.move()
		inbox.Wake(w.nudge)
	}
	w.hasChanged = false
	return err
}

// handleAll handles whole updates.
func (w *follower) handleAll(entries []logEntry) error {
	before := w.updates
	for i := range entries {
		err := w.handle(&entries[i])
		if err != nil {
			return err
		}
	}
	l := &w.log
	if w.hasEntries {
		w.noteStores()
	}
	w.programs.version = l.Head.Version
	switch {
	case w.importing:
	case l.Born != 0 && l.BaseVersion == 0:
		return disklog.ErrInMemory
	case l.Born != 0 && w.updates != before:
		w.steps = append(w.steps, backlog.Step{Point: l.Head.Point, Updates: w.updates, Term: l.Term()})
	}
	return nil
}

func (w *follower) handle(e *logEntry) error {
	w.noteNaming(e)
	switch {
	case e.reached != nil, e.key == update.NamingKey:
	case e.start:
		return w.beginCopy(e.first)
	case e.key == endKey:
		w.updates = e.at
	case e.key != "":
		return w.keep(e)
	case w.log.BaseVersion != 0 && e.at > w.log.BasePosition: // a trim can overtake the parts of a new copy
		return w.count(e)
	}
	return nil
}

// beginCopy begins with a new copy of the log, as after a lost connection.
func (w *follower) beginCopy(first []logEntry) error {
	w.hasWritten, w.seen = false, max(w.seen, w.log.Head.Index)
	w.log = disklog.Log{DataEpoch: w.log.DataEpoch, IsAfterConflict: w.log.IsAfterConflict, Watched: w.log.Watched}
	w.hasChanged, w.hasEntries = true, true
	for i := range first {
		err := w.keep(&first[i])
		if err != nil {
			return err
		}
	}
	if w.log.Born == 0 && w.born.Load() != 0 {
		return errDiskDeleted
	}
	return nil
}

// keep handles an entry that is no operation.
func (w *follower) keep(e *logEntry) error {
	w.hasChanged = true
	isStore := strings.HasPrefix(e.key, disklog.StoreKey)
	w.hasEntries = w.hasEntries || isStore
	switch {
	case e.key == update.BornKey && e.deleted:
		return errDiskDeleted
	case e.deleted:
		w.log.Delete(e.key)
		return nil
	case e.key == update.BornKey:
		if w.born.CompareAndSwap(0, e.at) || w.born.Load() == e.at {
			break
		}
		if string(e.value) == disklog.RestoreStep {
			return errRestoring
		}
		return errDiskReplaced
	case e.key == update.VersionKey:
		return json.Unmarshal(e.value, &w.programs.permitted)
	case e.key == update.BaseKey && string(e.value) == update.Importing && w.log.BaseVersion == 0:
		w.importing = true
		return nil
	case e.key == update.BaseKey && (w.importing || string(e.value) == update.Importing):
		return errDiskReplaced // an import writes the base after the operations, so only a new copy can count them
	}
	err := w.log.Set(e.key, e.value, e.at)
	if isStore && err == nil {
		w.observe(e.at)
	}
	return err
}

// observe queues the results in the entries of an update for their comparison.
func (w *follower) observe(version uint64) {
	for i := range w.log.Stores {
		s := &w.log.Stores[i]
		isComparable := s.Follows() && s.Shape == w.own.Shape && s.Checked == w.log.Incarnation()
		if s.Written == version && s.ID != w.own.ID && isComparable {
			w.results.Observe(s)
		}
	}
}

// noteStores updates the releases of the other programs.
func (w *follower) noteStores() {
	w.hasEntries = false
	members := map[string]program{}
	for _, s := range w.log.Stores {
		name := s.Name
		if _, isTaken := members[name]; isTaken {
			name = fmt.Sprintf("%s at %s (%x)", s.Name, s.Address, s.ID)
		}
		members[name] = program{Version: s.Rules, Held: s.Held, Operation: s.Operation, LargeOperations: s.IsRecent}
	}
	w.programs.members = members
	w.programs.noteReaders()
}

// count advances the head of the log by an entry, and keeps the entry unless the store has its operations.
func (w *follower) count(e *logEntry) error {
	o, err := update.ParseEnvelope(e.value)
	if err != nil {
		return fmt.Errorf("operation at position %d: %w", e.at, err)
	}
	l := &w.log
	step := backlog.Step{Point: l.Head.Point, Entry: e.value, Operations: max(o.Batched, 1), Term: l.Term()}
	if !w.hasWritten && step.Index >= w.seen && bytes.Equal(o.Sender, w.sender) {
		w.hasWritten, w.hasChanged = true, true
		w.termStart = new(min(step.Index, *cmp.Or(w.termStart, &step.Index)))
	}
	hasGrown := l.Append(e.at, &o, uint64(loggedBytes(e.value)), w.logLimit())
	w.hasChanged = w.hasChanged || hasGrown
	if w.own.Mark.ID != l.Base.ID || l.Head.Index > w.own.Index {
		w.steps = append(w.steps, step)
	} else if l.Head.Index == w.own.Index { // so that the applier can check the chain
		w.steps = append(w.steps, backlog.Step{Point: l.Head.Point, Term: l.Term()})
	}
	return nil
}

// logLimit returns the size at which the log is full. The caller holds mu.
func (f *diskCopy) logLimit() uint64 { return f.log.Limit(f.own.LogBytes) }
