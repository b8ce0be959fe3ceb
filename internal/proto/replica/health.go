// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"bytes"
	"slices"

	"evensong/internal/proto/update"
)

// Health says how far a replica can trust the durable state that its owner has read from the disk. The replica is Sound
// again when it has adopted a log.
type Health uint8

const (
	// Sound: the disk shows no sign of a loss.
	Sound Health = iota
	// Doubtful: the log ends with an incomplete record. A loss of power leaves one, but so does a disk that has lost
	// acknowledged updates.
	Doubtful
	// Damaged: the disk has lost data. The durable state has the part that could be read, which may be nothing.
	Damaged
)

// String is the health as operators read it.
func (h Health) String() string { return [...]string{"sound", "doubtful", "damaged"}[h] }

// Health returns the health of this replica.
func (m *Machine) Health() Health { return m.health }

// ReplaceRingNumber returns the ring number for a daemon that has lost its own, but still has a log with lastTerm.
//
// The lost number was a promise to join no lower term. It can exceed lastTerm, because another member may have adopted
// the log of a later ring first. That log would then win over the commits of a lower term. The margin covers such
// rings. The clock also covers a replacement by another daemon since lastTerm, unless that was recent.
func ReplaceRingNumber(lastTerm uint64, unixSeconds int64) uint64 {
	return max(lastTerm+lostRings, uint64(min(max(unixSeconds-ringClockStart, 0), maxRingClock)))
}

const (
	// lostRings is how many rings a daemon may have joined since it last adopted a log.
	lostRings = 1 << 16
	// ringClockStart is the beginning of 2026. It keeps a jump small enough for the 32 bits of a view's ID (GRP-3).
	ringClockStart = 1_767_225_600
	// maxRingClock keeps a jump within a view ID's 32 bits if the clock is far ahead. The bound lasts until 2060.
	maxRingClock = 1 << 30
)

// droppedBytes bounds the dropped updates that wait for the disk. The oldest ones go first.
const droppedBytes = 16 << 20

// losses records the updates that the replica has lost by adopting logs. The owner keeps a trace of them on disk.
// Each number is the last version of the log at which an event happened; zero: never.
type losses struct {
	cleared     uint64 // the replica replaced its whole log
	replaced    uint64 // the adopted log lacked updates that may have committed
	unconfirmed uint64 // a lone voter continued its doubtful log
	uncompared  uint64 // the replica gave up committed entries, and could not tell whether the adopted log has them
	dropping    uint64 // the replica added an update to dropped
	dropped     []Dropped
	written     uint64 // the owner wrote the log, with the traces of all earlier losses
}

// forget notes that a version is on disk, and releases the dropped updates that were written with it.
func (l *losses) forget(version uint64) {
	l.written = max(l.written, version)
	if version >= l.dropping {
		l.dropped = nil
	}
}

// Replacements changes when the replica gives up updates that may have committed.
func (m *Machine) Replacements() uint64 { return m.replaced }

// Resets changes when the replica replaces its whole log. The owner must then apply the log from its beginning.
func (m *Machine) Resets() uint64 { return m.cleared }

// noteLosses compares the adopted log with the old one, which own describes. Both have the entries before sure.
func (m *Machine) noteLosses(own *logSummary, old *log, sure update.Position) {
	if m.loses(own) || m.hasAdoptedFork(own) {
		m.replaced = m.version
	}
	lone := m.best.list.count() == 1 && slices.ContainsFunc(m.best.list.Voters, Voter{m.cfg.Me, m.cfg.ID}.is)
	if own.health == Doubtful && lone {
		m.unconfirmed = m.version
	}
	if !m.cfg.Durable {
		return
	}
	if m.checks && m.cleared == m.version && own.mayLose(&m.best) {
		m.uncompared = m.version
	}
	// The stored committed position lags behind. So an update may have committed without this replica knowing.
	shared := own.shared(&m.best) // a snapshot of the new log has the old entries before this position
	if len(own.lineage.origins) == 0 && m.replaced != m.version {
		shared = own.committed // a log of an older release, with no sign of a conflict
	}
	for p := sure; p < old.length; p++ {
		e := old.at(p)
		kept := p < shared && p < m.base() || p >= m.base() && p < m.log.length && bytes.Equal(e, m.log.at(p))
		if kept || kind(e[0]) != kindUpdate {
			continue
		}
		m.dropped, m.dropping = append(m.dropped, Dropped{own.epoch, p, e[1:]}), m.version
		if p >= m.base() && p < own.committed && !own.blank { // the lineages could not show this conflict
			m.replaced = m.version
		}
	}
	size := 0
	for i, d := range slices.Backward(m.dropped) {
		size += len(d.Update)
		if size > droppedBytes {
			m.dropped = slices.Clone(m.dropped[i+1:])
			break
		}
	}
}

// mayLose reports whether e has committed updates in terms that one of the logs has forgotten. A damaged log gets a
// copy of its own. A lineage that is short is missing instead, as after each upgrade from 0.1.0.
func (e *logSummary) mayLose(f *logSummary) bool {
	isFull := max(len(e.lineage.origins), len(f.lineage.origins)) > maxOrigins/2 // a cut may have removed some terms
	return isFull && e.health != Damaged && !e.blank && e.shared(f) < e.committed
}

// hasAdoptedFork reports whether the adopted log conflicts with own. Its donor may have had a longer lineage than the
// state from which the replicas chose it.
func (m *Machine) hasAdoptedFork(own *logSummary) bool {
	isComparable := m.checks && own.epoch == m.nextEpoch && own.health != Damaged && !own.blank
	return isComparable && own.conflicts(&logSummary{length: m.log.length, lineage: m.lineage})
}

// loses reports whether the best log may lack updates of own that have committed. Either the logs conflict, or the
// best one is of another family: an operator has chosen it, or its voters have begun without this replica.
func (m *Machine) loses(own *logSummary) bool {
	switch {
	case own.health == Damaged && m.family.IsRecovered() && own.family() != m.family:
		// The disk had more than the replica could read. That counts if the operator's choice came after the damage.
		return own.votes || m.nextEpoch == m.family && m.nextEpoch != m.best.epoch
	case own.length <= 1 || own.blank:
		return false
	case own.family() == m.family:
		return own.divergesFrom(&m.best)
	case own.epoch == m.best.epoch && own.length <= m.best.length:
		return own.conflicts(&m.best)
	}
	return own.shared(&m.best) < own.length
}
