// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"evensong/internal/proto/evs"
	"evensong/internal/proto/replica"
	"evensong/internal/proto/update"
)

// ErrDamaged marks the reason of a Damaged durable state.
var ErrDamaged = errors.New("replicated data on disk is damaged")

// ErrNewer is the error of Open for files of a later release.
var ErrNewer = errors.New("the replicated data on disk was written by a newer release; use that release or a later one")

// record is a record that was read.
type record struct {
	recordHeader
	entries []byte
}

// Open reads the durable state on disk, nil if there is none, and returns the Log that continues it. daemon is the ID
// of the daemon, which it keeps in its state directory. Damage is no error: the durable state has its Health, and
// Log.Damage has the reason. A Damaged durable state has the part before the damage, which may be nothing. Errors are
// for files that cannot be read, or are newer.
func Open(dir Dir, daemon uint64) (*Log, *replica.DurableState, error) {
	r := reading{Log: &Log{dir: dir, id: daemon, next: 1, limit: segmentBytes, buf: bufio.NewWriterSize(nil, bufferBytes)}}
	r.markers = random
	if err := r.readSegments(); err != nil { // before the names, because a running daemon may add a segment
		return nil, nil, err
	}
	files, err := list(dir)
	if err != nil {
		return nil, nil, err
	}
	r.segments = files.segments
	noted, err := r.readBounds()
	if err == nil {
		_, err = readFile(dir, droppedFile) // now, or the first write would fail
	}
	if err == nil {
		err = r.log()
	}
	if err == nil {
		r.durable.Family, err = r.readFamily(r.durable.Epoch)
	}
	if err != nil {
		return nil, nil, err
	}
	for _, name := range files.unfinished {
		dir.Remove(name) // if it stays, it does no harm
	}
	r.old = slices.Concat(files.snapshots, files.lineages, files.terms)
	r.hasTerms.Store(len(files.terms) > 0)
	r.damage = cmp.Or(r.badSnapshot, r.lost, r.lostEnd(noted, files))
	if r.damage == nil && len(r.rest) > 0 && !r.stoppedAtEnd(noted) {
		r.tail = tailOf(r.rest, r.inherited)
		r.killed = r.durable.Epoch != 0 && r.wasKilled()
		if !r.killed {
			r.durable.Health = replica.Doubtful
		}
		if r.durable.Epoch == 0 {
			r.damage = fmt.Errorf("%w: %w", ErrDamaged, r.Damage())
		}
	}
	if r.damage != nil {
		r.giveUp(noted)
		return r.Log, &r.durable, nil
	}
	if r.inherited != nil {
		r.inherited.entries = bytes.Clone(r.inherited.entries) // so that the segment's memory can be freed
		if noted == nil {
			r.restoreBounds()
		}
	}
	if r.durable.Epoch == 0 {
		return r.Log, nil, nil
	}
	return r.Log, &r.durable, nil
}

// listing has the files of a directory, by kind.
type listing struct {
	segments            []segment // sorted
	snapshots, lineages []snapshotID
	terms               []snapshotID
	unfinished          []string
	bounds              bool
}

func list(dir Dir) (files listing, err error) {
	names, err := dir.Names()
	if err != nil {
		return files, fmt.Errorf("cannot read the replicated data: %w", err)
	}
	for _, name := range slices.Sorted(slices.Values(names)) {
		var s segment
		var p snapshotID
		if n, _ := fmt.Sscanf(name, "log-%x", &s.first); n == 1 && s.name() == name {
			files.segments = append(files.segments, s)
		} else if n, _ := fmt.Sscanf(name, "snapshot-%x-%x", &p.epoch, &p.at); n == 2 && p.name() == name {
			files.snapshots = append(files.snapshots, p)
		} else if n, _ := fmt.Sscanf(name, "lineage-%x-%x", &p.epoch, &p.at); n == 2 && p.lineageName() == name {
			files.lineages = append(files.lineages, p)
		} else if n, _ := fmt.Sscanf(name, "terms-%x-%x", &p.epoch, &p.at); n == 2 && p.termsName() == name {
			files.terms = append(files.terms, p)
		} else if strings.HasSuffix(name, unfinished) {
			files.unfinished = append(files.unfinished, name)
		} else if name == boundsFile {
			files.bounds = true
		}
	}
	return files, nil
}

// reading is the state of Open.
type reading struct {
	*Log
	durable     replica.DurableState
	lost        error  // records are missing, and no later one begins at the start
	badSnapshot error  // then the durable state has the entries from position 0 on, if the segments still have them
	rest        []byte // of the segment that was read last, after its last good record and without filler

	restEndsWithPage bool // see endsWithPage

	listed []segment // the content of segmentsFile
}

// log reads the snapshot and all segments.
func (r *reading) log() error {
	if err := r.begin(); err != nil {
		return err
	}
	r.isListed = true
	for i := range r.segments {
		if err := r.segment(i); err != nil {
			return err
		}
		r.isListed = r.followList(i) && r.isListed
	}
	return nil
}

// begin finds the last good record, and reads the snapshot that it names.
func (r *reading) begin() error {
	for i := len(r.segments) - 1; i >= 0 && r.inherited == nil; i-- {
		if err := r.segment(i); err != nil {
			return err
		}
	}
	last := r.inherited
	r.durable, r.lost, r.inherited, r.stranded = replica.DurableState{}, nil, nil, nil
	if last == nil {
		return nil // the second pass finds the reason
	}
	r.start = snapshotID{last.epoch, last.base}
	if last.base == 0 {
		return nil
	}
	s, err := r.readSnapshot(r.start)
	if errors.Is(err, ErrDamaged) {
		r.badSnapshot, r.start.at = err, 0
		return nil
	}
	if err != nil {
		return err
	}
	c := (&record{recordHeader: recordHeader{epoch: last.epoch, lastTerm: last.lastTerm}}).change(last.base)
	c.Snapshot = s
	return r.durable.Apply(c)
}

// giveUp makes the log forget its files, except for their names. The next record has a higher number than all in them.
func (r *reading) giveUp(noted *bounds) {
	if len(r.segments) > 0 {
		r.next = max(r.next, r.segments[len(r.segments)-1].first+1)
	}
	if noted != nil {
		r.next = max(r.next, noted.record+1)
	}
	r.durable.Health, r.inherited, r.start = replica.Damaged, nil, snapshotID{}
	r.written.clear()
}

// lose notes the first place where records or entries are missing.
func (r *reading) lose(s *segment, at int, reason string) {
	if r.lost == nil {
		r.lost = fmt.Errorf("%w: %s, byte %d: %s", ErrDamaged, s.name(), at, reason)
	}
}

// segment reads the segment with this index.
func (r *reading) segment(i int) error {
	s, end := &r.segments[i], uint64(math.MaxUint64) // records from end on are in the next one
	if i+1 < len(r.segments) {
		end = r.segments[i+1].first
	}
	b, err := r.dir.Read(s.name())
	if err != nil {
		return fmt.Errorf("cannot read the replicated data: %w", err)
	}
	if r.inherited != nil && r.next != s.first {
		r.lose(s, 0, "records before this file are missing")
	}
	r.next, s.from, r.rest = s.first, math.MaxUint64, nil
	id, marker, err := parseHeader(b, s.first)
	switch {
	case errors.Is(err, ErrNewer):
		return err
	case err != nil:
		r.lose(s, 0, err.Error())
		return nil
	case r.id != id:
		r.lose(s, 0, "the file belongs to another daemon")
		return nil
	}
	s.marker = marker
	at := headerBytes
	for r.next < end {
		rec := parse(b[at:], marker)
		if rec == nil || rec.number != r.next {
			skip, number := find(b[at:], marker, r.next, end)
			if number > 0 || r.next == s.first { // else it is the end, perhaps with a torn record
				r.lose(s, at, "a record is damaged")
			}
			if number == 0 {
				break
			}
			at, r.next = at+skip, number
			continue
		}
		if rec.epoch == r.start.epoch {
			if rec.from <= r.start.at {
				r.lost = nil
			}
			if r.lost == nil && !r.apply(rec) {
				r.lose(s, at, "entries before this record are missing")
			}
			r.noteStranded(rec)
		}
		r.inherited, s.from = rec, min(s.from, rec.from)
		at += recordHeaderBytes + len(rec.entries)
		r.next++
	}
	if n := beforeFiller(b[at:], marker, uint64(at)); n > 0 {
		r.rest = b[at:min(at+n+8, len(b))] // the last bytes of a record can equal the filler by chance
		r.restEndsWithPage = endsWithPage(b, at, at+n, marker, r.next)
	} else {
		at = len(b)
	}
	r.written.add(s.name(), b[:at])
	return nil
}

// noteStranded keeps the intact records after the damage, for a reader that does not write.
func (r *reading) noteStranded(rec *record) {
	_, reads := r.dir.(readOnly)
	if r.lost == nil {
		r.stranded = nil
	} else if reads {
		r.stranded = append(r.stranded, rec)
	}
}

// apply adds a record to the durable state, and reports whether that has the entries before it.
func (r *reading) apply(rec *record) bool {
	if r.badSnapshot != nil && rec.lastTerm != r.durable.LastTerm && rec.from > r.durable.Committed {
		return false // the record continues the snapshot of another daemon, not the entries here
	}
	c := rec.change(r.start.at)
	c.Protection = rec.protection()
	return r.durable.Apply(c) == nil
}

// errHeader is the error of a damaged header.
var errHeader = errors.New("the header is damaged")

func parseHeader(b []byte, first uint64) (id, marker uint64, err error) {
	if len(b) < headerBytes {
		return 0, 0, errHeader
	}
	if hasLaterVersion(b, firstLine) && !endsWithSum(firstLine, b[:headerBytes]) {
		return 0, 0, ErrNewer
	}
	id, marker = binary.BigEndian.Uint64(b[len(firstLine):]), binary.BigEndian.Uint64(b[len(firstLine)+8:])
	if !bytes.Equal(b[:headerBytes], appendHeader(nil, id, marker, first)) {
		return 0, 0, errHeader
	}
	return id, marker, nil
}

// parseHead reads the head of a record, and reports whether it is undamaged.
func parseHead(b []byte, marker uint64) (h recordHeader, ok bool) {
	if len(b) < recordHeaderBytes || binary.BigEndian.Uint64(b) != marker || binary.BigEndian.Uint32(b[recordHeaderBytes-4:]) != sum(b[:recordHeaderBytes-4]) {
		return h, false
	}
	var v [9]uint64
	for i := range v {
		v[i] = binary.BigEndian.Uint64(b[8*i:])
	}
	return recordHeader{v[0], v[1], update.Epoch(v[2]), evs.RingID{Seq: v[3], Rep: evs.Incarnation(v[4])},
		update.Position(v[5]), update.Position(v[6]), update.Position(v[7]), v[8],
		binary.BigEndian.Uint32(b[recordHeaderBytes-8:])}, true
}

// parse reads the record at the beginning of b; nil: it is damaged, or not complete.
func parse(b []byte, marker uint64) *record {
	h, ok := parseHead(b, marker)
	if !ok || h.length > uint64(len(b)-recordHeaderBytes) {
		return nil
	}
	r := &record{h, b[recordHeaderBytes:][:h.length]}
	if sum(r.entries) != h.sum {
		return nil
	}
	return r
}

// change returns the change of a record, for a log that begins at a position. It ends before an entry with an
// impossible length.
func (r *record) change(start update.Position) *replica.Change {
	return &replica.Change{Epoch: r.epoch, LastTerm: r.lastTerm, Committed: max(r.committed, start), From: max(r.from, start), Entries: func(yield func([]byte) bool) {
		p := r.from
		for b := r.entries; len(b) >= 4; p++ {
			n := binary.BigEndian.Uint32(b)
			if uint64(n) > uint64(len(b)-4) || p >= start && !yield(b[4:4+n]) {
				return
			}
			b = b[4+n:]
		}
	}}
}

// find looks for the head of a record with a number between after and end. number is zero if there is none.
func find(b []byte, marker, after, end uint64) (at int, number uint64) {
	mark := binary.BigEndian.AppendUint64(nil, marker)
	for {
		i := bytes.Index(b[at:], mark)
		if i < 0 {
			return 0, 0
		}
		at += i
		if h, ok := parseHead(b[at:], marker); ok && h.number > after && h.number < end {
			return at, h.number
		}
		at++
	}
}
