// SPDX-License-Identifier: Apache-2.0

package persist

import (
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/replica"
)

// Write asks the owner to append a change to the log. The fields are in the order of its steps.
type Write struct {
	Compact SnapshotID      // a written snapshot that the log begins with from this change on; zero: none
	Discard bool            // remove the files first, because the disk has no room for them and the change
	NoCopy  bool            // the change is Uncompared, and the disk has room only for the notice
	Filler  bool            // the disk has room for filler behind the change
	Change  *replica.Change // another goroutine may read it
	Version uint64          // of the durable state after the change
}

// Result is the end of a Write.
type Result struct {
	Err       error // nil: the change is on disk
	Full      bool  // Err is a lack of space
	Discarded bool  // the owner has removed the files
	Took      time.Duration
	Space     Space // afterwards
}

// LastWrite is the work of an orderly stop. It follows a Write that is under way, whatever the result of that is.
type LastWrite struct {
	Write                 // its Change is nil if the disk lacks nothing
	Whole *replica.Change // replaces Change if the files are damaged; nil: no durable state, or its snapshot is freed

	LacksSnapshot bool // Change is nil, because it would need a snapshot that is freed
}

// pending describes a Write until its end.
type pending struct {
	mark    replica.Mark
	whole   bool
	empties bool // the files have no durable state afterwards
}

// maybeWrite begins a write if the disk lacks a change.
func (m *Machine) maybeWrite(now time.Duration, d *Data, fx *Effects) {
	c, mark := m.nextChange(d)
	if c == nil || c.Snapshot.IsFreed() {
		return
	}
	if c.Whole && m.saving.At > 0 {
		return // that snapshot must not outlive the log that it belongs to
	}
	if c.Whole || c.Snapshot != nil {
		m.unsaved = SnapshotID{}
		m.room.noteSnapshot(d)
	}
	fx.Writes = append(fx.Writes, m.writeOf(d, c, mark))
	m.saved = SnapshotID{}
	m.pending = pending{mark: mark, whole: c.Whole, empties: c.Epoch == 0}
	if c.Whole {
		m.files = filesReplacing
	}
	m.transition(now, StateWriting)
}

// awaitsBatch reports whether an early write should wait, so that the updates of one visit share a sync. No update can
// commit before its delivery, which ends the wait even if the rest never arrives.
func (m *Machine) awaitsBatch(d *Data) bool {
	isUsual := d.IsArriving && m.files != filesInvalid && !d.Differs && d.Replica.State() == replica.StateStarted
	return isUsual && d.Replica.Version() == m.mark.Version && d.Replica.Delivered() <= m.mark.Length
}

// writeOf returns the Write for a change, which may be nil.
func (m *Machine) writeOf(d *Data, c *replica.Change, mark replica.Mark) Write {
	w := Write{Compact: m.saved, Change: c, Version: mark.Version}
	if c == nil {
		return w
	}
	space := &m.room.space
	needsOldFiles := c.Replaces || c.Unconfirmed // the owner keeps a copy of them
	w.Discard = m.mayDiscard(d) && !needsOldFiles && !space.Holds(space.Need(c))
	w.Filler = space.Holds(snapshotBytes(c) + space.Plenty())
	// This copy is only a precaution, so it must leave room for the next snapshot, even without hard links.
	w.NoCopy = c.Uncompared && !space.Holds(space.Files+2*snapshotBytes(c)+space.Plenty())
	return w
}

// nextChange returns the change that the disk lacks, or nil, and the mark after it.
func (m *Machine) nextChange(d *Data) (*replica.Change, replica.Mark) {
	switch {
	case d.Differs && m.files != filesEmpty: // the next start copies the data of the others
		return replica.Nothing(), m.mark
	case !m.cfg.Durable:
		return m.clearing(d), replica.Mark{}
	case m.files == filesInvalid || m.mayDiscard(d):
		m.files = filesInvalid
		return d.Replica.Since(replica.Mark{})
	}
	c, mark := d.Replica.Since(m.mark)
	if m.shouldShorten(d, c) {
		c, mark = d.Replica.Since(replica.Mark{})
		c.Snapshot = nil
		c.Whole = false
	}
	if m.fitsBeside(c, mark) {
		m.unsaved = SnapshotID{c.Epoch, c.Snapshot.At}
		m.room.noteSnapshot(d)
		c.Snapshot = nil
	}
	return c, mark
}

// clearing returns the change that empties the files of a daemon with data in memory; nil: they must stay.
func (m *Machine) clearing(d *Data) *replica.Change {
	if d.Replica.Health() != replica.Sound {
		return nil
	}
	nothing := replica.Nothing()
	whole, _ := d.Replica.Since(replica.Mark{})
	if whole != nil && m.hasUnsoundFiles() {
		nothing.Replaces = whole.Replaces
		nothing.Unconfirmed = whole.Unconfirmed
	}
	return nothing
}

// hasUnsoundFiles reports whether the files still have a durable state that was not Sound at the start.
func (m *Machine) hasUnsoundFiles() bool { return m.cfg.Unsound && !m.wrote }

// HandleWritten handles the end of a Write.
func (m *Machine) HandleWritten(now time.Duration, r Result, fx *Effects) {
	if m.state == StateStopped {
		return
	}
	if !m.isWriting() {
		panic("persist: a write has ended while the disk is " + m.state.String())
	}
	m.noteResult(&r, fx)
	m.failing = r.Err != nil
	m.room.stuck = r.Full
	m.room.space = r.Space
	if r.Err != nil {
		m.abandonWrite()
		m.reportError(diskErrorOf(&r), fx)
		m.transition(now, StateFailed)
		return
	}
	m.mark = m.pending.mark
	m.wrote = true
	switch {
	case m.files != filesReplacing: // also after damage during the write
	case m.pending.empties:
		m.files = filesEmpty
	default:
		m.files = filesValid
	}
	if m.cfg.Durable {
		fx.Report.Written = true
		fx.Report.Mark = m.mark
	}
	m.transition(now, StateIdle)
}

// abandonWrite makes the next change include the pending one.
func (m *Machine) abandonWrite() {
	if m.files == filesReplacing {
		m.files = filesInvalid
	}
}

func diskErrorOf(r *Result) replica.DiskError {
	if r.Full {
		return replica.DiskFull
	}
	return replica.DiskFails
}

// noteResult tells the operator of a write that was unusual.
func (m *Machine) noteResult(r *Result, fx *Effects) {
	if r.Discarded {
		fx.note(evs.Warn, "the disk is full; the daemon has removed its old files, which the other voters have, and "+
			"writes the data again")
	}
	if r.Took > slowWrite {
		fx.note(evs.Warn, "writing replicated data to disk was slow and delayed updates; check the disk",
			evs.Attr{Key: "for", Value: r.Took})
	}
	switch {
	case r.Err == nil && m.failing:
		fx.note(evs.Info, "the daemon can write replicated data to disk again")
	case r.Err != nil:
		m.noteFailure(r.Err.Error(), fx)
	}
}

// noteFailure tells the operator of the first of several failures.
func (m *Machine) noteFailure(reason string, fx *Effects) {
	if !m.failing {
		fx.note(evs.Error, "cannot write replicated data to disk; check its health, space and permissions. "+
			"Updates wait without a quorum of healthy disks", evs.Attr{Key: "reason", Value: reason})
	}
}

// Stop ends the machine after the daemon has left the cluster in order, and returns the remaining work.
func (m *Machine) Stop(d Data) LastWrite {
	m.abandonWrite()
	whole, mark := d.Replica.Since(replica.Mark{})
	c := whole
	if m.cfg.Durable {
		c, mark = m.nextChange(&d)
	} else if whole != nil && !m.hasUnsoundFiles() { // the files have nothing that is worth a copy
		whole.Replaces = false
		whole.Unconfirmed = false
	}
	if whole != nil && whole.Snapshot.IsFreed() {
		whole = nil
	}
	lacksSnapshot := c != nil && c.Snapshot.IsFreed()
	if lacksSnapshot {
		c = nil
	}
	m.transition(0, StateStopped)
	return LastWrite{Write: m.writeOf(&d, c, mark), Whole: whole, LacksSnapshot: lacksSnapshot}
}
