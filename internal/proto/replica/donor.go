// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"encoding/binary"
	"slices"
	"time"

	"evensong/internal/proto/data"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
)

// All replicas see the requests and parts of a copy. While it makes progress, they keep their snapshots and the entries
// after them, so each can become its donor. A copy that needs a snapshot begins with a checkpoint: all replicas make a
// snapshot at the position of its first request. These snapshots are equal, so another donor can give the rest.

const (
	// stallTime is the time without a request or a part after which a copy has stalled.
	stallTime = 10 * time.Second
	// checkpointTime bounds the wait for a checkpoint. After it, the donor gives the snapshot that it has.
	checkpointTime = time.Second
)

// Trouble is a reason why replicas release the snapshot of a copy.
type Trouble uint8

// The troubles of a copy.
const (
	NoTrouble Trouble = iota
	Stalled           // the copy has made no progress for stallTime
	Outpaced          // the updates after the snapshot take too much memory
	NoRoom            // the disk needs the space of these updates
)

// String is the trouble as operators read it.
func (t Trouble) String() string { return [...]string{"", "stalled", "outpaced", "no room"}[t] }

// Transfer is the progress of a copy.
type Transfer struct {
	Name, Donor string
	Bytes, Size int     // of the snapshot: received, and in all. Zero: the copy needs none
	Entries     uint64  // that the replica asks for; zero while it gets the snapshot
	Restarts    int     // how often the snapshot has begun again
	Trouble     Trouble // the latest one that this replica has noticed
}

// transfer is a copy of any replica, this one included.
type transfer struct {
	Transfer
	stallAt  time.Duration   // zero: it has stalled
	snapshot update.Position // of the last request that named one
}

// donorState is the state of a replica about copies. It lasts from one configuration to the next.
type donorState struct {
	transfers []transfer
	released  bool // the next snapshot may replace the present one all the same

	checkpoint     update.Position // where the owner should make a snapshot; zero: nowhere
	lastCheckpoint update.Position // the latest snapshot that was a checkpoint
	answerAt       time.Duration   // when requests stop waiting for the checkpoint; zero: none waits
}

// request is a request that waits for this replica's own copy, or for its checkpoint.
type request struct {
	sender string
	message
}

// Transfers returns the copies that members make.
func (m *Machine) Transfers() (list []Transfer) {
	for _, t := range m.transfers {
		if slices.Contains(m.members, t.Name) {
			list = append(list, t.Transfer)
		}
	}
	return list
}

// KeepsSnapshot reports whether a copy may need the snapshot and the entries after it. Compact then takes only the
// checkpoint.
func (m *Machine) KeepsSnapshot() bool { return !m.released && m.hasCopyBeside(m.cfg.Me) }

// hasCopyBeside reports whether another replica than the named one makes progress with a copy.
func (m *Machine) hasCopyBeside(name string) bool {
	return slices.ContainsFunc(m.transfers, func(t transfer) bool { return t.stallAt != 0 && t.Name != name })
}

// ReleaseSnapshot lets the next snapshot replace the present one, although copies may have to begin again.
func (m *Machine) ReleaseSnapshot(why Trouble, fx *Effects) {
	if !m.KeepsSnapshot() {
		return
	}
	m.released = true
	for i := range m.transfers {
		if m.transfers[i].stallAt != 0 {
			m.report(&m.transfers[i], why, fx)
		}
	}
}

func (m *Machine) report(t *transfer, why Trouble, fx *Effects) {
	t.Trouble = why
	if t.Donor == m.cfg.Me {
		fx.Troubles = append(fx.Troubles, t.Transfer)
	}
}

// Checkpoint returns the position at which the owner should make a snapshot; zero: there is none.
func (m *Machine) Checkpoint() update.Position { return m.checkpoint }

// noteProgress returns the copy of a replica, which has just made progress.
func (m *Machine) noteProgress(name string) *transfer {
	i := slices.IndexFunc(m.transfers, func(t transfer) bool { return t.Name == name })
	if i < 0 {
		i = len(m.transfers)
		m.transfers = append(m.transfers, transfer{Transfer: Transfer{Name: name}})
	}
	t := &m.transfers[i]
	t.stallAt = m.now + stallTime
	if t.Trouble == Stalled {
		t.Trouble = NoTrouble
	}
	return t
}

// watchPart notes the progress that a part makes.
func (m *Machine) watchPart(p *message) {
	t := m.noteProgress(p.to)
	if p.kind == kindSnapshot {
		t.Size = int(min(p.size, MaxSnapshotBytes))
		t.Entries = 0
	}
}

// watchRequest notes the progress that a request shows.
func (m *Machine) watchRequest(from string, p *message) {
	t := m.noteProgress(from)
	t.Donor = p.to
	if p.offset == 0 {
		t.Entries = uint64(max(p.until, p.from) - p.from)
		return
	}
	bytes := int(min(p.offset, MaxSnapshotBytes))
	if t.snapshot != 0 && (t.snapshot != p.snapshot || bytes < t.Bytes) {
		t.Restarts++
	}
	t.snapshot = p.snapshot
	t.Bytes = bytes
}

// endTransfer forgets the copy of a replica that has adopted the log.
func (m *Machine) endTransfer(name string) {
	m.transfers = slices.DeleteFunc(m.transfers, func(t transfer) bool { return t.Name == name })
}

// takeFetch takes a request for any donor.
func (m *Machine) takeFetch(from string, p *message, fx *Effects) {
	if p.parts == 0 {
		m.endTransfer(from)
		return
	}
	if p.kind == kindWant {
		p.until = m.best.Length
	}
	m.maybeCheckpoint(from, p)
	m.watchRequest(from, p)
	if p.to == m.cfg.Me {
		m.requests = append(m.requests, request{from, *p})
		m.answerRequests(fx)
	}
}

// maybeCheckpoint begins a checkpoint for the first request of a snapshot, unless that would restart another copy. A
// recent checkpoint serves again, so a daemon that restarts again and again causes few snapshots.
func (m *Machine) maybeCheckpoint(from string, p *message) {
	first := m.recovery && p.offset == 0 && p.from < m.base()
	if !first || !m.isInTerm() || m.checkpoint != 0 || m.hasCopyBeside(from) {
		return
	}
	// The entries before the checkpoint must commit without the receiver.
	hasLog := func(v Voter) bool { return v.Name != from && m.stateOf(v.Name) != nil }
	if !m.voters().Majority(hasLog) {
		return
	}
	size := m.Size()
	recent := m.lastCheckpoint == m.base() && size.Entries <= size.Snapshot/2
	if !recent {
		m.checkpoint = m.Delivered()
		m.answerAt = m.now + checkpointTime
	}
}

// noteSnapshot reports whether a snapshot may replace the present one, and notes that it does.
func (m *Machine) noteSnapshot(at update.Position) bool {
	switch {
	case at == m.checkpoint:
		m.lastCheckpoint = at
		m.checkpoint = 0
		m.answerAt = m.now
	case m.KeepsSnapshot():
		return false
	}
	m.released = false
	return true
}

// answerRequests gives the batches that this replica can give.
func (m *Machine) answerRequests(fx *Effects) {
	if !m.isInTerm() {
		return
	}
	m.requests = slices.DeleteFunc(m.requests, func(r request) bool {
		switch {
		case r.from >= m.base():
			m.giveEntries(&r, fx)
		case m.checkpoint == 0:
			m.giveSnapshot(&r, fx)
		default:
			return false
		}
		return true
	})
}

// giveEntries sends a batch of entries. A large one exceeds a whole batch, so the parts after it are empty.
func (m *Machine) giveEntries(r *request, fx *Effects) {
	next := r.from
	until := min(r.until, m.log.length)
	if next > until {
		return
	}
	end := until
	for range r.parts {
		b := appendTransfer(nil, kindCopy, m.ring, next, r.sender)
		for first := next; next < end && (next == first || len(b) < m.cfg.PartBytes); next++ {
			e := m.log.at(next)
			if len(e) > data.LargeBytes {
				end = next + 1
			}
			b = append(binary.BigEndian.AppendUint32(b, uint32(len(e))), e...)
		}
		fx.send(evs.Agreed, b)
		if next == until {
			return
		}
	}
}

// giveSnapshot sends a batch of the snapshot. It begins again if the receiver has parts of another one.
func (m *Machine) giveSnapshot(r *request, fx *Effects) {
	s := m.snapshot
	offset := 0
	if r.snapshot == s.At && r.offset <= uint64(s.Length) {
		offset = int(r.offset)
	}
	if r.verify && s.checksum(offset) != r.checksum {
		offset = 0
	}
	for range r.parts {
		b := appendTransfer(nil, kindSnapshot, m.ring, s.At, r.sender)
		b = binary.BigEndian.AppendUint64(b, uint64(s.Length))
		b = s.List.Append(binary.BigEndian.AppendUint64(b, uint64(offset)))
		fx.send(evs.Agreed, s.append(b, offset, m.cfg.PartBytes))
		offset += m.cfg.PartBytes
		if offset >= s.Length {
			return
		}
	}
}

// advanceDonor handles the timers of donorDeadline.
func (m *Machine) advanceDonor(fx *Effects) {
	if m.answerAt != 0 && m.answerAt <= m.now {
		m.answerAt = 0
		m.checkpoint = 0
		m.answerRequests(fx)
	}
	for i := range m.transfers {
		t := &m.transfers[i]
		if t.stallAt != 0 && t.stallAt <= m.now {
			t.stallAt = 0
			m.report(t, Stalled, fx)
		}
	}
	m.transfers = slices.DeleteFunc(m.transfers, func(t transfer) bool {
		return t.stallAt == 0 && !slices.Contains(m.members, t.Name)
	})
}

// donorDeadline is when a checkpoint is over, or a copy stalls; zero: never.
func (m *Machine) donorDeadline() time.Duration {
	deadline := m.answerAt
	for i := range m.transfers {
		deadline = evs.Sooner(deadline, m.transfers[i].stallAt)
	}
	return deadline
}
