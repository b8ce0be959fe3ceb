// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// The file "segments" lists the segments, the oldest first. A listed segment that is missing is a loss of records.
// Record numbers cannot show that loss, because a failed write can leave a record with the number of its retry.
//
// The writer lists a segment after its name is on disk, and before Write returns or another segment builds on it. It
// does not update the list when it removes segments, so compaction needs no space. Instead, the reader ignores each
// loss before a record that begins at the start of the log.
//
// So an outdated list stays valid, even after an earlier release has written to the log. The reader follows the list
// only from segments whose markers it finds there, because a log that has lost all its files uses the same names again.
// After a failed Rename, the list can have one name with several markers.
//
//	"evensong segments 1\n" · per segment: first record 8, marker 8 · checksum 4
const (
	segmentsFile = "segments"
	segmentsLine = "evensong segments 1\n"
	listedBytes  = 16
)

// writeSegments writes the list. The names of the segments must be on disk.
func (l *Log) writeSegments() error {
	var body []byte
	for _, s := range l.segments {
		body = appendWords(body, s.first, s.marker)
	}
	if err := l.replace(segmentsFile, seal(segmentsLine, body)); err != nil {
		return err
	}
	l.isListed = true
	return nil
}

func parseSegments(file []byte) (listed []segment, err error) {
	body, err := unseal(segmentsLine, file)
	if err != nil {
		return nil, err
	}
	if len(body)%listedBytes != 0 {
		return nil, ErrDamaged
	}
	for item := range slices.Chunk(body, listedBytes) {
		listed = append(listed, segment{first: binary.BigEndian.Uint64(item), marker: binary.BigEndian.Uint64(item[8:])})
	}
	return listed, nil
}

// readSegments reads the list. A missing or damaged one lists nothing, and the first Write replaces it.
func (r *reading) readSegments() error {
	file, err := readFile(r.dir, segmentsFile)
	if err != nil {
		return err
	}
	r.listed, err = parseSegments(file)
	if errors.Is(err, ErrNewer) {
		return err
	}
	if err == nil {
		r.written.add(segmentsFile, file)
	}
	return nil
}

// followList notes a loss if the list has a segment between segment i and the next segment on disk. It reports whether
// the list has segment i.
func (r *reading) followList(i int) bool {
	s := r.segments[i]
	at := slices.IndexFunc(r.listed, func(x segment) bool { return x.first == s.first && x.marker == s.marker })
	if at < 0 {
		return false
	}
	for _, x := range r.listed[at+1:] {
		if i+1 < len(r.segments) && x.first >= r.segments[i+1].first {
			break
		}
		if x.first > s.first && r.lost == nil {
			r.lost = fmt.Errorf("%w: %s is missing", ErrDamaged, x.name())
		}
	}
	return true
}
