// SPDX-License-Identifier: Apache-2.0

// Package persist decides what a daemon does with the files of its replicated data, and when.
//
// If updates wait for the disk, the machine writes continuously: each write has the updates that came during the
// previous one. A snapshot of entries that the disk has is written beside the log, so that updates need not wait for
// it. A later write compacts the log to that snapshot.
//
// A daemon that keeps its data in memory writes it after an orderly stop, and the next start removes it. After a later
// crash, that data would be too old to vote with.
//
// The machine touches no file. The node gives it the inputs, and package disk performs its effects.
//
//	state.go  states and invariants    write.go     the next write, and the last one
//	room.go   a disk that gets full    snapshot.go  snapshots beside the log
package persist

import (
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

const (
	// slowWrite is the duration above which a write counts as slow.
	slowWrite = time.Second
	// hungWrite is the duration above which a write counts as failed, until it returns. Network storage often hangs
	// and reports no error. The write continues, so a disk that is only slow loses none of its work.
	hungWrite = 8 * time.Second
	// retryDelay is the pause after a write that failed.
	retryDelay = time.Second
)

// HungText says why a daemon cannot write in StateHung.
const HungText = "a write to disk has not returned for 8 s or more"

// Config describes the disk at the start of the daemon.
type Config struct {
	Durable bool   // updates wait for the disk
	Stored  bool   // the files have a durable state
	Unsound bool   // that durable state is Doubtful or Damaged
	Space   Space  // the first measurement
	Path    string // of the state directory, for notes
}

// MustClear reports whether the owner must remove the durable state from the disk before the first input. That is the
// last step of a start, because the next start needs the data if this one fails. A durable state that is not Sound
// stays until the replica has adopted a log.
func (c *Config) MustClear() bool { return !c.Durable && c.Stored && !c.Unsound }

// Replica is the part of replica.Machine that the machine reads.
type Replica interface {
	Since(replica.Mark) (*replica.Change, replica.Mark)
	State() replica.State
	Health() replica.Health
	Epoch() update.Epoch
	Committed() update.Position
	Version() uint64
	Delivered() update.Position
	Uncommitted() int
	Snapshot() *replica.Snapshot
	HasSnapshotSince(replica.Mark) bool
	Size() replica.Size
	OnDisk() bool
}

// Data is the replicated data that the daemon has in memory.
type Data struct {
	Replica Replica
	Bytes   int64 // the size of the state, and so of its next snapshot
	Shrunk  bool  // the replica's snapshot has followed deletes
	Differs bool  // the data has turned out to be wrong, and the replica has forgotten it

	IsArriving bool // further updates have begun to arrive
}

// Effects is filled by inputs and emptied by the caller with Reset.
type Effects struct {
	Writes    []Write    // each ends with HandleWritten; one at a time
	Snapshots []Snapshot // each ends with HandleSnapshotWritten; one at a time, beside the writes
	Notes     []evs.Note

	Report Report
}

// Report is news for the replica. The zero Report has none.
type Report struct {
	Written bool // the durable state is on disk up to Mark
	Mark    replica.Mark
	Error   replica.DiskError // why updates wait for this disk
	Room    bool              // Short has changed
	Short   bool              // the disk lacks room for further data
	Shorten bool              // the disk needs the space that a snapshot would free
}

// HasNews reports whether the replica must handle the report.
func (r *Report) HasNews() bool {
	return r.Written || r.Error != replica.NoDiskError || r.Room || r.Shorten
}

// IsEmpty reports whether the caller has nothing to do.
func (fx *Effects) IsEmpty() bool {
	return len(fx.Writes)+len(fx.Snapshots)+len(fx.Notes) == 0 && !fx.Report.HasNews()
}

// Reset empties fx and keeps its memory.
func (fx *Effects) Reset() {
	clear(fx.Writes)
	clear(fx.Snapshots)
	clear(fx.Notes)
	fx.Writes = fx.Writes[:0]
	fx.Snapshots = fx.Snapshots[:0]
	fx.Notes = fx.Notes[:0]
	fx.Report = Report{}
}

func (fx *Effects) note(level evs.Level, text string, attrs ...evs.Attr) {
	fx.Notes = append(fx.Notes, evs.Note{Level: level, Text: text, Attrs: attrs})
}

// Machine has the decisions about one disk. Methods must not be called concurrently.
type Machine struct {
	cfg Config

	state    State
	deadline time.Duration // of the state; zero: none

	files   files
	mark    replica.Mark // how much of the durable state is on disk
	pending pending      // the write that is under way
	wrote   bool         // a write has succeeded, and has removed the snapshots and the damage of an earlier process
	failing bool         // the last write has failed or hangs

	// A snapshot beside the log passes through these fields. Zero: none.
	unsaved SnapshotID // it is not on disk
	saving  SnapshotID // it is being written
	saved   SnapshotID // it is on disk, and the log does not begin with it yet

	room room
}

// New returns the machine for a disk. stored is the mark of the durable state that the replica has read from it.
func New(cfg Config, stored replica.Mark) *Machine {
	m := &Machine{cfg: cfg}
	m.room.space = cfg.Space
	if cfg.Durable {
		m.mark = stored
	} else if cfg.Unsound {
		m.files = filesInvalid
	}
	return m
}

// HandleData starts the work that is due. The owner calls it after each change of the data, and after each other input.
func (m *Machine) HandleData(now time.Duration, d Data, fx *Effects) {
	resting := !m.cfg.Durable && m.files != filesInvalid
	if resting || m.state == StateStopped {
		return
	}
	if m.cfg.Durable {
		m.watchRoom(now, &d, fx)
	}
	if m.state == StateIdle && !m.awaitsBatch(&d) {
		m.maybeWrite(now, &d, fx)
	}
	m.maybeSave(&d, fx)
}

// HandleDamage notes that a check has found damaged files. The next write replaces them all.
func (m *Machine) HandleDamage() { m.files = filesInvalid }

// Deadline is when Advance must be called; zero if never.
func (m *Machine) Deadline() time.Duration { return m.deadline }

// Advance handles the timer if it is due.
func (m *Machine) Advance(now time.Duration, fx *Effects) {
	if m.deadline == 0 || now < m.deadline {
		return
	}
	switch m.state {
	case StateFailed:
		m.transition(now, StateIdle)
	case StateWriting:
		m.transition(now, StateSlow)
		if !m.failing { // a slow retry does not end the failure
			m.reportError(replica.DiskSlow, fx)
		}
	case StateSlow:
		m.transition(now, StateHung)
		m.noteFailure(HungText, fx)
		m.failing = true
		m.reportError(replica.DiskFails, fx)
	case StateIdle, StateHung, StateStopped: // they have no timer
	}
}

// reportError lets the other daemons know why this one does not write, if updates wait for that.
func (m *Machine) reportError(e replica.DiskError, fx *Effects) {
	if m.cfg.Durable {
		fx.Report.Error = e
	}
}
