// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
)

const (
	boundsFile = "bounds"
	boundsLine = "evensong bounds 1\n"
)

// bounds names a record that was on disk. A log that ends before it has lost data. The writer notes the record with
// which it begins a segment, and the last record at an orderly stop. So other records cost no second write. Numbers of
// records never fall, so the note stays true while a release runs that does not update it.
//
//	"evensong bounds 1\n" · daemon 8 · segment 8 · record 8 · marker 8 · checksum 4
type bounds struct {
	segment uint64 // that has the record, by its first one
	record  uint64 // zero: the log has not begun
	marker  uint64 // of the segment, after an orderly stop; otherwise zero
}

// Stop notes the last record and closes the log, at an orderly stop. The next Open notices if the end of the log is
// lost, and knows that Write has reported nothing behind this record. A log without a successful Write stays as it is.
func (l *Log) Stop() error {
	defer l.Close() // after the note, which tells the reader that half-removed filler is no torn record
	if l.last == (bounds{}) {
		return nil
	}
	if err := l.writeBounds(l.last); err != nil {
		return fmt.Errorf("note the end of the replicated data: %w", err)
	}
	return nil
}

func (l *Log) writeBounds(b bounds) error {
	return l.replace(boundsFile, seal(boundsLine, appendWords(nil, l.id, b.segment, b.record, b.marker)))
}

func parseBounds(file []byte) (daemon uint64, b bounds, err error) {
	body, err := unseal(boundsLine, file)
	if err != nil {
		return 0, b, err
	}
	if len(body) != 32 {
		return 0, b, ErrDamaged
	}
	at := func(i int) uint64 { return binary.BigEndian.Uint64(body[8*i:]) }
	return at(0), bounds{at(1), at(2), at(3)}, nil
}

// readBounds returns the bounds on disk; nil: the file is missing, damaged, or belongs to another daemon.
func (r *reading) readBounds() (*bounds, error) {
	file, err := readFile(r.dir, boundsFile)
	if err != nil {
		return nil, err
	}
	daemon, b, err := parseBounds(file)
	if errors.Is(err, ErrNewer) {
		return nil, err
	}
	if err != nil || daemon != r.id {
		return nil, nil
	}
	r.written.add(boundsFile, file)
	return &b, nil
}

// restoreBounds writes the bounds of an intact log. If that fails, the first Write does it.
func (r *reading) restoreBounds() {
	// Only the first record of the last segment is certainly on disk, and only when its name is.
	first := r.segments[len(r.segments)-1].first
	if r.dir.Sync() == nil {
		r.writeBounds(bounds{segment: first, record: first})
	}
}

// lostEnd returns an ErrDamaged if other files show that the log was longer.
func (r *reading) lostEnd(noted *bounds, files listing) error {
	switch {
	case noted == nil && len(r.segments) == 0 && (files.bounds || len(files.snapshots) > 0):
		return fmt.Errorf("%w: all files of the log are missing", ErrDamaged)
	case noted == nil || noted.record == 0:
		return nil
	}
	name := segment{first: noted.segment}.name()
	// The number alone proves nothing: a failed write can leave a record with that number in the previous segment.
	if len(r.segments) == 0 || r.segments[len(r.segments)-1].first < noted.segment {
		return fmt.Errorf("%w: %s is missing", ErrDamaged, name)
	}
	if noted.record < r.next {
		return nil
	}
	return fmt.Errorf("%w: %s ends with record %d, but record %d was written", ErrDamaged, name, r.next-1, noted.record)
}

// stoppedAtEnd reports whether the writer of the last segment has stopped in order after its last good record.
func (r *reading) stoppedAtEnd(noted *bounds) bool {
	return noted != nil && noted.marker == r.inherited.marker && noted.record == r.inherited.number
}
