// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/persist"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
	"evensong/internal/server/wal"
)

// DATA-6 for one disk: a daemon that starts finds the last change that was written, or a later attempt. The checks
// know the changes that reach the disk, and nothing of the machine that makes them.

// Counts in the summary.
const (
	reopened     = "disk: starts with known files"
	killedTails  = "disk: torn records after a kill, without doubt"
	doubtedTails = "disk: torn records with doubt"
)

// logEnd identifies a durable state. The zero logEnd belongs to an empty disk.
type logEnd struct {
	epoch    update.Epoch
	lastTerm evs.RingID
	length   update.Position
}

func endOfState(s *replica.DurableState) logEnd {
	if s == nil {
		return logEnd{}
	}
	return logEnd{s.Epoch, s.LastTerm, replica.New(replica.Config{}, s).Len()}
}

func endOfChange(c *replica.Change) logEnd {
	end := logEnd{c.Epoch, c.LastTerm, c.From}
	for range c.Entries {
		end.length++
	}
	return end
}

// expected says what the files of a host may have.
type expected struct {
	written  logEnd        // by the last write that has succeeded
	at       time.Duration // of that write
	attempts []logEnd      // of later writes
	unknown  bool          // since then, a fault has changed the files, or the daemon has discarded them
	rebooted bool          // since then, the host has lost its power
	erred    bool          // the process of that write, or a later one, has had an error of the disk
}

// expectChangedFiles notices files that have changed while no daemon ran.
func (h *host) expectChangedFiles() {
	d := &h.data
	if !maps.Equal(d.files, d.left) || d.flipped != nil {
		d.expected.unknown = true
	}
}

// judgeWritten takes the result of a write.
func (h *host) judgeWritten(job *persist.Write, r *persist.Result) {
	d := &h.data
	if r.Discarded {
		h.w.stats.Steps[discards]++
		h.judgeDiscard()
	}
	if r.Err != nil {
		d.expected.attempts = append(d.expected.attempts, endOfChange(job.Change))
		d.expected.unknown = d.expected.unknown || job.Discard
		return
	}
	d.expected = expected{written: endOfChange(job.Change), at: h.w.now}
	if job.Change.Whole {
		d.flipped = nil
	}
}

// judgeDiscard demands that a majority of the voters has written more than a daemon that discards its files.
func (h *host) judgeDiscard() {
	own := h.data.expected.written
	ahead := 0
	for _, other := range h.w.hosts {
		end := other.data.expected.written
		if end.epoch != own.epoch || end.length > own.length {
			ahead++
		}
	}
	if 2*ahead <= len(h.w.voters) {
		h.w.fail("DATA-6", "%s discards %d entries, although only %d daemons have more", h.name, own.length, ahead)
	}
}

// judgeStopped takes the result of an orderly stop, which must leave the whole log of the replica.
func (h *host) judgeStopped(last *persist.LastWrite, err error) {
	d := &h.data
	state, _, _ := presentReplica(h).DurableState()
	untouched := !d.wrote && last.Change == nil
	switch {
	case state == nil || state.Health != replica.Sound:
	case untouched && slices.Contains(d.expected.attempts, endOfState(state)): // a killed process has not synced it
	case err == nil:
		d.expected = expected{written: endOfState(state)}
	default:
		d.expected.attempts = append(d.expected.attempts, endOfState(state))
		d.expected.unknown = d.expected.unknown || last.Discard
	}
}

// judgeOpened checks the durable state that a starting daemon has read. why is the reason for damage or doubt.
func (h *host) judgeOpened(end logEnd, damaged bool, why error) {
	d := &h.data
	x := &d.expected
	switch {
	case x.unknown:
	case damaged:
		h.w.fail("DATA-6", "%s has damaged its own files: %v", h.name, why)
	case end != x.written && !slices.Contains(x.attempts, end):
		h.w.fail("DATA-6", "%s reads the log %v; it has written %v, and attempted %v", h.name, end, x.written, x.attempts)
	default:
		h.w.stats.Steps[reopened]++
		h.judgeTail(why)
	}
	if !d.durable && why == nil {
		*x = expected{} // a crash must not bring this data back
	}
}

// judgeTail demands doubt about a torn record after a loss of power, and none after a kill.
func (h *host) judgeTail(why error) {
	d := &h.data
	doubts := why != nil
	mayBePower := d.expected.rebooted || d.anonymous
	switch {
	case h.isReleased: // its adapter keeps no record of kills
	case doubts && !mayBePower && !d.expected.erred:
		h.w.fail("DATA-1", "%s doubts its log after a mere kill: %v", h.name, why)
	case doubts:
		h.w.stats.Steps[doubtedTails]++
	case !d.writer.Log().Killed():
	case mayBePower:
		h.w.fail("DATA-6", "%s does not doubt a torn record, although its host may have lost power", h.name)
	default:
		h.w.stats.Steps[killedTails]++
	}
}

// judgeDamage takes damage that a check of the running daemon has found.
// Like a failed sync, it ends the trust of this process in its disk.
func (h *host) judgeDamage(why error) {
	h.data.erred = true
	if h.data.flipped == nil && !h.data.expected.unknown {
		h.w.fail("DATA-6", "%s finds damage that no fault has caused: %v", h.name, why)
	}
}

// judgeFiles checks the disks of a cluster that commits updates, some time after the last fault.
func (w *World) judgeFiles() {
	for _, h := range w.hosts {
		p, persists := h.node.(persister)
		if !persists {
			continue
		}
		state, err := wal.Read(h.data.files)
		switch {
		case err != nil:
			w.complain("DATA-6", "%s does not repair its files: %v", h.name, err)
		case p.Disk().IsFull():
			w.complain("DATA-1", "%s reports a full disk that has room", h.name)
		case endOfState(state).length < p.Replica().Committed():
			w.complain("DATA-1", "%s has %v on disk, and %d committed entries", h.name, endOfState(state), p.Replica().Committed())
		case h.data.files.hasStaleSnapshot(state):
			names, _ := h.data.files.Names()
			w.complain("DATA-1", "%s loses space to an old snapshot: %v", h.name, names)
		}
	}
}

// hasStaleSnapshot reports whether the files have a snapshot before the one that their durable state begins with.
func (f folder) hasStaleSnapshot(state *replica.DurableState) bool {
	first := replica.New(replica.Config{}, state).Snapshot()
	if first == nil {
		return false
	}
	needed := fmt.Sprintf("snapshot-%016x-%016x", state.Epoch, first.At)
	names, _ := f.Names()
	return slices.ContainsFunc(names, func(name string) bool {
		return strings.HasPrefix(name, "snapshot-") && name < needed && !strings.HasSuffix(name, ".new")
	})
}
