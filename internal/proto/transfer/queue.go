// SPDX-License-Identifier: Apache-2.0

package transfer

import (
	"slices"
	"time"

	"evensong/internal/proto/evs"
)

const (
	// overheadBytes is the memory of a queued or buffered message, in addition to its data.
	overheadBytes = 256
	// segmentBytes is the memory of a segment in a lineage.
	segmentBytes = 24
	// minOtherBytes is the least space for messages that are no updates. A daemon keeps as much for a slow client.
	minOtherBytes = 64 << 20
	// idleEntries is the capacity that an empty queue keeps.
	idleEntries = 1 << 14
)

func cost(dataBytes int) int64 { return int64(dataBytes) + overheadBytes }

// An entry is a queued task. It is small, because most tasks are updates.
type entry struct {
	change
	shared bool          // the backlog also has this update
	other  bool          // the entry counts in otherBytes
	at     time.Duration // when the task was queued
	*details
}

// details belong to a task that is neither a change nor an event.
type details struct {
	task   Task
	view   evs.ViewID // the view in which the task was queued
	stream digest     // the snapshot that Save is for
	losses int        // the value of queue.losses when the task was queued
	state  *State     // for Load and checkpoint: the program's state afterwards
}

// A queue has the tasks that the program has not finished.
type queue struct {
	entries    []entry // entries[head:] wait
	head       int
	urgent     []entry // come first, because they do not depend on the queued changes
	bytes      int64   // counts against the budget
	otherBytes int64
	counts     [checkpoint + 1]int // by action
	losses     int                 // the number of Obsolete tasks so far

	allowanceBytes int64 // see [Machine.allowance]

	running   entry // its action is zero between tasks
	simple    Task  // the running task, if it has no details
	startedAt time.Duration
	held      *State // describes the program's state, with the running change; nil if it has none
}

// account adds an entry to the totals, or removes it if n is -1.
func (q *queue) account(e *entry, n int) {
	q.counts[e.action] += n
	if e.other {
		q.otherBytes += int64(n) * e.bytes
	} else {
		q.bytes += int64(n) * e.bytes
	}
}

func (q *queue) isEmpty() bool { return q.bytes+q.otherBytes == 0 }

func (q *queue) push(e entry) {
	q.account(&e, 1)
	if e.action == Choose || e.action == Obsolete {
		q.urgent = append(q.urgent, e)
		return
	}
	if len(q.entries) == cap(q.entries) && q.head > len(q.entries)/4 {
		q.entries, q.head = slices.Delete(q.entries, 0, q.head), 0
	}
	q.entries = append(q.entries, e)
}

// start makes the next entry the running one.
func (q *queue) start(now time.Duration) bool {
	q.startedAt = now
	switch {
	case len(q.urgent) > 0:
		q.running = q.urgent[0]
		q.urgent = slices.Delete(q.urgent, 0, 1)
	case q.head < len(q.entries):
		q.running, q.entries[q.head] = q.entries[q.head], entry{}
		q.head++
	default:
		q.entries, q.head = q.entries[:0], 0
	}
	return q.running.action != 0
}

func (q *queue) finish() {
	q.account(&q.running, -1)
	if q.running.details != nil && q.running.state != nil {
		q.held = q.running.state
	}
	q.running = entry{}
}

// trim releases the memory that a burst has left in an empty queue.
func (q *queue) trim() {
	if q.isEmpty() && cap(q.entries) > idleEntries {
		q.entries, q.head = nil, 0
	}
}

func (m *Machine) push(now time.Duration, e entry) {
	if m.phase != ended {
		e.at = now
		m.tasks.push(e)
		m.startTicks(now)
	}
}

func (m *Machine) pushTask(now time.Duration, t Task) {
	d := &details{task: t, view: m.view, losses: m.tasks.losses}
	size := cost(0)
	if t.Action == Save {
		d.stream = m.out.id
	}
	if t.Action == Load || t.Action == checkpoint {
		d.state = new(m.state.clone())
		size += int64(len(d.state.lineage.bySender.segments)+len(d.state.lineage.byView.segments)) * segmentBytes
	}
	m.push(now, entry{change: change{action: t.Action, bytes: size}, details: d})
}

// NextTask returns the program's next task, or nil. The task is valid until HandleDone, which precedes the next call.
// Other inputs continue meanwhile.
func (m *Machine) NextTask(now time.Duration) *Task {
	q := &m.tasks
	for ; q.start(now); q.finish() {
		switch e := &q.running; {
		case e.details == nil:
			if e.action != Deliver {
				q.held.apply(&e.change)
			}
			q.simple.Action = e.action
			q.simple.Ref, q.simple.Shared = e.ref, e.shared
			return &q.simple
		case m.isWanted(e.details):
			return &e.task
		}
	}
	q.simple.Ref = nil
	return nil
}

// isWanted reports whether a task still has a purpose.
func (m *Machine) isWanted(d *details) bool {
	switch d.task.Action {
	case Summarize, Choose:
		return d.view == m.view && m.unanswered == d.task.Action && m.phase != ended
	case Save:
		return m.out != nil && m.out.id == d.stream
	case Ready: // Obsolete overtakes it, and must not be revoked by it
		return d.losses == m.tasks.losses
	default:
		return d.task.Action != checkpoint
	}
}

// HandleDone takes the result of the running task.
func (m *Machine) HandleDone(now time.Duration, result Result, fx *Effects) {
	d := m.tasks.running.details
	m.tasks.allowanceBytes = max(m.allowance()-m.tasks.running.bytes/repaidShare, 0)
	m.tasks.finish()
	m.senders.noteProgress()
	switch {
	case d == nil || !m.isWanted(d):
	case d.task.Action == Summarize:
		m.summary = result.Summary
		m.sendStatus(0, fx)
	case d.task.Action == Choose:
		m.sendChoice(result.Choice, fx)
	case d.task.Action == Save:
		m.handleSaved(now, result, fx)
	}
	m.maybeFetch(now, fx)
	m.maybeReport(now, fx)
}

// Running returns the action of the running task, or zero.
func (m *Machine) Running() Action { return m.tasks.running.action }

// Queued returns the number of tasks that have not begun.
func (m *Machine) Queued() int { return len(m.tasks.entries) - m.tasks.head + len(m.tasks.urgent) }

// Held describes the state that the program has, including a running Apply. It is nil if the program has none.
func (m *Machine) Held() *State {
	if m.tasks.held == nil {
		return nil
	}
	return new(m.tasks.held.clone())
}

// IsFull reports whether the caller must stop reading. Only messages that ignore [Machine.Admit] get that far.
func (m *Machine) IsFull() bool { return m.tasks.bytes >= 2*m.budgetBytes() }
