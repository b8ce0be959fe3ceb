// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"hash/crc32"
	"slices"

	"evensong/internal/proto/choice"
	"evensong/internal/proto/evs"
	"evensong/internal/proto/update"
)

// A replica that lacks the chosen log downloads it: first a snapshot if the donor has dropped the entries, then the
// entries after it. Meanwhile it queues the updates that the order delivers. With evs.FeatureDataRecovery, it keeps all
// these pieces for the next configuration, and then fetches only the gaps between them. fetch.go has the requests.

// download has pieces of another replica's log.
type download struct {
	snapshot *Snapshot // the parts so far; nil: none
	size     int       // of the whole snapshot
	checksum uint32    // of the parts so far
	runs     []log     // consecutive entries, by position
	batch    int       // parts that one request asks for

	// The pieces belong to the log of this term. It continues the log that source describes.
	term    evs.RingID
	epoch   update.Epoch
	lineage Lineage
	length  update.Position // of the term's log, as far as this replica has seen it
	source  choice.Report
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// hasSnapshot reports whether the snapshot is complete.
func (d *download) hasSnapshot() bool { return d.snapshot != nil && d.snapshot.Length == d.size }

// beginDownload prepares the download of the chosen log, and keeps the earlier pieces that belong to it.
func (m *Machine) beginDownload() {
	from, ok := m.keeps()
	m.fetching = fetching{active: true, anew: !ok, kept: from}
	d := &m.download
	valid := m.validPieces()
	if d.snapshot != nil && (d.snapshot.At > valid || d.snapshot.At <= from) {
		d.snapshot = nil
	}
	d.runs = slices.DeleteFunc(d.runs, func(run log) bool { return run.base >= valid })
	for i := range d.runs {
		d.runs[i].cut(valid)
	}
	d.term = m.ring
	d.epoch = m.nextEpoch
	d.source = m.best
	d.lineage = m.best.Lineage.Before(m.best.Length)
	for p := m.waiting.base; p < m.waiting.length; p++ {
		noteOrigin(&d.lineage, p, m.waiting.at(p))
	}
}

// validPieces returns the position up to which the chosen log has the pieces of an earlier configuration.
func (m *Machine) validPieces() update.Position {
	d := &m.download
	if !m.recovery || d.epoch != m.nextEpoch {
		return 0
	}
	// Lineages miss the terms of older releases. So they confirm only committed entries.
	certain := d.source.Committed
	if d.snapshot != nil {
		certain = max(certain, d.snapshot.At)
	}
	switch m.best.LastTerm {
	case d.term:
		certain = d.length
	case d.source.LastTerm:
		certain = d.source.Length
	}
	seen := choice.Report{Lineage: d.lineage, Length: d.length}
	return min(certain, seen.Shared(&m.best))
}

// suspendDownload keeps the queued entries when a configuration has ended.
func (m *Machine) suspendDownload() {
	if !m.fetching.active {
		return
	}
	d := &m.download
	d.length = m.waiting.length
	if m.waiting.bytes > 0 {
		d.runs = append(d.runs, m.waiting)
	}
}

// firstGap returns the first entries that the replica lacks. from equals until if it has the whole log. later is the
// index of the first run after the gap.
func (m *Machine) firstGap() (from, until update.Position, later int) {
	d := &m.download
	from = m.fetching.kept
	if d.hasSnapshot() {
		from = d.snapshot.At
	}
	for i := range d.runs {
		run := &d.runs[i]
		if run.base > from {
			return from, run.base, i
		}
		from = max(from, run.length)
	}
	return from, max(from, m.waiting.base), len(d.runs)
}

// takePart takes a part of any replica's copy.
func (m *Machine) takePart(from string, p *message, fx *Effects) {
	m.watchPart(p)
	awaited := p.to == m.cfg.Me && m.state == StateCopying && from == m.fetching.donor
	switch {
	case !awaited:
	case p.kind == kindCopy:
		m.takeCopy(p, fx)
	default:
		m.takeSnapshot(p, fx)
	}
}

// takeCopy takes entries from the donor.
func (m *Machine) takeCopy(p *message, fx *Effects) {
	from, _, later := m.firstGap()
	if p.from != from {
		return
	}
	d := &m.download
	if later == 0 || d.runs[later-1].length != from {
		d.runs = slices.Insert(d.runs, later, newLog(from))
		later++
	}
	run := &d.runs[later-1]
	r := newReader(p.entries)
	for len(r.Rest) > 0 {
		e := r.Take(int(r.Uint32()))
		if len(e) == 0 {
			return
		}
		run.append(e)
	}
	m.notePart(len(p.entries), run.length >= m.fetching.until, fx)
}

// takeSnapshot takes a part of the donor's snapshot. A first part replaces the parts so far.
func (m *Machine) takeSnapshot(p *message, fx *Effects) {
	d := &m.download
	if p.offset == 0 {
		if m.tryNextDonor(fx) {
			return
		}
		d.snapshot = &Snapshot{At: p.from, List: p.List}
		d.checksum = 0
		d.runs = slices.DeleteFunc(d.runs, func(run log) bool { return run.length <= p.from })
	}
	s := d.snapshot
	if s == nil || s.At != p.from || p.offset != uint64(s.Length) {
		return
	}
	d.size = int(min(p.size, MaxSnapshotBytes)) // the snapshot of another donor may end differently
	s.State = append(s.State, slices.Clone(p.entries))
	s.Length += len(p.entries)
	d.checksum = crc32.Update(d.checksum, castagnoli, p.entries)
	m.notePart(len(p.entries), d.hasSnapshot(), fx)
}

// Downloaded returns the size of the log that the replica downloads: the whole snapshot, and the entries so far.
func (m *Machine) Downloaded() (size Size) {
	d := &m.download
	if d.snapshot != nil {
		size.Snapshot = d.size
	}
	size.Entries = m.waiting.bytes
	for i := range d.runs {
		size.Entries += d.runs[i].bytes
	}
	return size
}

// Queued returns the size of the updates that wait behind a gap in the download.
func (m *Machine) Queued() (bytes int) {
	if m.state != StateCopying {
		return 0
	}
	_, _, later := m.firstGap()
	for _, run := range m.download.runs[later:] {
		bytes += run.bytes
	}
	return bytes + m.waiting.bytes
}

// RestartDownload lets the next request begin the download again, because its entries take too much memory. The donors
// then make a newer snapshot. Those of older releases do not, so beside them it does nothing.
func (m *Machine) RestartDownload() { m.fetching.restart = m.recovery }

// Restarts reports whether the download is about to begin again.
func (m *Machine) Restarts() bool { return m.fetching.restart }

// DropQueued frees the memory of the updates that Queued counts. The replica fetches them later. Donors of
// older releases cannot give them, so beside those it does nothing.
func (m *Machine) DropQueued() {
	if m.state != StateCopying || !m.recovery {
		return
	}
	_, _, later := m.firstGap()
	d := &m.download
	d.runs = slices.Delete(d.runs, later, len(d.runs))
	m.waiting = newLog(m.waiting.length)
}
