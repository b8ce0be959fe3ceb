// SPDX-License-Identifier: Apache-2.0

package node

import (
	"cmp"
	"time"

	"evensong/internal/proto/dataserver"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/shares"
)

// A snapshot takes the place of the log when the log has grown, and when the data has shrunk. Until then, deleted
// values stay in the last snapshot and in the log, in memory and on disk.

const (
	shrinkBytes = 1 << 20         // the least loss of size that is worth a snapshot
	shrinkTime  = 3 * time.Second // for further deletes, before that snapshot
)

// shrinking is a node's state about data that becomes smaller.
type shrinking struct {
	peak int           // greatest size of the data since the last snapshot
	due  time.Duration // of the next snapshot; zero: none
	last bool          // it was the reason for the last snapshot
}

// maybeSnapshot asks for a snapshot if the log is long.
func (m *Machine) maybeSnapshot() {
	if m.data.snapshotPending || !m.isLogLong() {
		return
	}
	size := m.replica.Size()
	if size.Entries > m.backlogLimit(size.Snapshot) {
		m.replica.Donor.ReleaseSnapshot(replica.Outpaced, &m.rfx)
	}
	if !m.replica.Donor.KeepsSnapshot() {
		m.askSnapshot()
	}
}

func (m *Machine) askSnapshot() {
	d := &m.data
	d.snapshotPending, d.shrink = true, shrinking{peak: d.usage.Size()}
	d.queue = append(d.queue, dataserver.Input{Kind: dataserver.InputSnapshot})
}

// takeSnapshot gives the replica a snapshot of package dataserver.
func (m *Machine) takeSnapshot(s *dataserver.Snapshot) {
	if m.DiskAwaitsSnapshot() || !m.replica.Offer(s.Epoch, s.At, s.State) {
		m.replica.Compact(s.Epoch, s.At, s.State)
	}
}

// DiskAwaitsSnapshot reports whether the next write needs a snapshot that is freed. An orderly stop should wait until
// package dataserver has made a new one.
func (m *Machine) DiskAwaitsSnapshot() bool {
	return m.replica.Snapshot().IsFreed() && m.disk.NeedsSnapshot(m.replica)
}

// freeOrRenewSnapshot frees a large snapshot while neither the disk nor a state transfer needs it, because it keeps the
// old version of each changed value. It asks for a new snapshot when they do, and reports whether it has further work.
func (m *Machine) freeOrRenewSnapshot(fx *Effects) (hasWork bool) {
	s, d := m.replica.Snapshot(), &m.data
	if s == nil || m.disk == nil {
		return false
	}
	if !s.IsFreed() {
		if m.mayFree(s) {
			m.replica.FreeSnapshot()
		}
		return false
	}
	switch {
	case !m.DiskAwaitsSnapshot() && !m.replica.AwaitsSnapshot():
		return false
	case d.fault != dataserver.NoFault:
		m.dropFailedReplica(fx)
	case d.snapshotPending:
		return false
	default:
		m.askSnapshot()
	}
	d.changed = true
	return true
}

// mayFree reports whether package dataserver can replace the snapshot, and no other part needs it. A small snapshot
// stays, so that the last write of an orderly stop can repair small files.
func (m *Machine) mayFree(s *replica.Snapshot) bool {
	d := &m.data
	if s.Length <= cmp.Or(m.cfg.DataLog, logBytes) || d.fault != dataserver.NoFault {
		return false
	}
	isApplied := d.next >= s.At && d.epoch == m.replica.Epoch() && d.resets == m.replica.Resets()
	isTraced := !m.cfg.Trace || m.tracedState == s.At
	return isApplied && isTraced && !m.disk.NeedsSnapshot(m.replica) && !m.replica.Donor.NeedsSnapshot()
}

// HandleMemoryPressure takes a snapshot if that can free memory. The last snapshot keeps each part of the data that an
// update has changed since, so a short log of scattered updates can double the memory of the data.
func (m *Machine) HandleMemoryPressure(now time.Duration, fx *Effects) {
	m.begin()
	d := &m.data
	isBusy := d.snapshotPending || (m.disk != nil && m.disk.IsSaving())
	maySnapshot := d.fault == dataserver.NoFault && !isBusy && !m.replica.Donor.KeepsSnapshot()
	if maySnapshot && m.isWorthSnapshot() {
		m.askSnapshot()
		d.changed = true
	}
	m.finish(now, fx)
}

// HandleMemoryShortage ends the exports that keep much old data. The daemon is about to run out of memory.
func (m *Machine) HandleMemoryShortage(now time.Duration, fx *Effects) {
	m.begin()
	if m.data.fault == dataserver.NoFault {
		m.enqueue(dataserver.Input{Kind: dataserver.InputMemoryShortage})
	}
	m.finish(now, fx)
}

// isWorthSnapshot reports whether the log is so long that it may have changed a notable part of the data.
func (m *Machine) isWorthSnapshot() bool {
	const mostCopied = 512 // bytes of the data that an update copies, for each of its own bytes
	size := m.replica.Size()
	least := size.Snapshot / mostCopied / 4
	if m.replica.Snapshot().IsFreed() && !m.replica.HasOffer() { // a new snapshot frees only the log
		least = size.Snapshot / 8
	}
	return m.replica.Complete() && size.Entries > least
}

// noteSize plans a snapshot if the data has lost a quarter of its size. done are the inputs that have led to this size.
func (m *Machine) noteSize(now time.Duration, done []dataserver.Input) {
	s, bytes := &m.data.shrink, m.data.usage.Size()
	for i := range done {
		if done[i].Snapshot != nil {
			s.peak = max(s.peak, m.replica.Size().Snapshot)
		}
	}
	s.peak = max(s.peak, bytes)
	switch {
	case s.peak-bytes < max(shrinkBytes, s.peak/4):
		s.due = 0
	case s.due == 0:
		s.due = now + shrinkTime
	}
}

// advanceShrinking asks for the planned snapshot when it is due.
func (m *Machine) advanceShrinking(now time.Duration) {
	switch d := &m.data; {
	case d.shrink.due == 0 || now < d.shrink.due:
	case d.fault != dataserver.NoFault:
		d.shrink.due = 0
	case d.snapshotPending || m.replica.Donor.KeepsSnapshot():
		d.shrink.due = now + shrinkTime
	default:
		m.askSnapshot()
		d.changed, d.shrink.last = true, true
	}
}

// isLogLong reports whether the log is half as long as the last snapshot, and longer than the least length. A shorter
// log would save memory, but disks would have to write snapshots more often.
func (m *Machine) isLogLong() bool {
	size := m.replica.Size()
	least := min(cmp.Or(m.cfg.DataLog, logBytes), shares.Log.Int(m.cfg.Memory))
	return size.Entries > max(least, size.Snapshot/2)
}
