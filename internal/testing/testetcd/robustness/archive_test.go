// SPDX-License-Identifier: Apache-2.0

package robustness

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"evensong/internal/proto/data"
)

// The checker needs all committed requests, but snapshots and wipes remove them from the disks. So a run keeps hard
// links to the segments of each log, and reads their records in the end. Package wal describes the format.

const (
	segmentHeaderBytes = 44
	recordHeaderBytes  = 80
)

// archive links the present segments of all daemons. Each state directory has a folder, and a wipe begins another one.
func (r *run) archive() {
	for i, d := range r.Daemons {
		folder := r.archiveOf(i)
		r.must(os.MkdirAll(folder, 0o700))
		for _, path := range r.glob(d.StateDir, "data", "log-*[0-9a-f]") {
			link := filepath.Join(folder, "link") // renamed, because a later segment can take the name of an earlier one
			_ = os.Remove(link)                   // it stays after a rename onto the same file
			err := os.Link(path, link)
			if !errors.Is(err, fs.ErrNotExist) {
				r.must(err)
				r.must(os.Rename(link, filepath.Join(folder, filepath.Base(path))))
			}
		}
	}
}

func (r *run) archiveOf(daemon int) string {
	return filepath.Join(r.Dir, fmt.Sprint("archive-", r.Daemons[daemon].Name, "-", r.wipes[daemon]))
}

// glob returns the paths that match a pattern, in order.
func (r *run) glob(pattern ...string) []string {
	paths, err := filepath.Glob(filepath.Join(pattern...))
	r.must(err)
	return paths
}

// A record continues a log at the position from. A snapshot replaces the entries before base.
type record struct {
	term                  [16]byte
	committed, base, from data.Position
	entries               [][]byte
}

// parseSegment returns the records before the first one that is torn, or filler.
func parseSegment(b []byte) (records []record) {
	castagnoli := crc32.MakeTable(crc32.Castagnoli)
	for b = b[segmentHeaderBytes:]; len(b) >= recordHeaderBytes; {
		head, rest := b[:recordHeaderBytes], b[recordHeaderBytes:]
		position := func(at int) data.Position { return data.Position(binary.BigEndian.Uint64(head[at:])) }
		length := binary.BigEndian.Uint64(head[64:])
		if crc32.Checksum(head[:76], castagnoli) != binary.BigEndian.Uint32(head[76:]) || length > uint64(len(rest)) {
			break
		}
		body := rest[:length]
		if crc32.Checksum(body, castagnoli) != binary.BigEndian.Uint32(head[72:]) {
			break
		}
		rec := record{term: [16]byte(head[24:]), committed: position(40), base: position(48), from: position(56)}
		for len(body) > 0 {
			end := 4 + binary.BigEndian.Uint32(body)
			rec.entries = append(rec.entries, body[4:end])
			body = body[end:]
		}
		records = append(records, rec)
		b = rest[length:]
	}
	return records
}

// history is the content of all archived logs.
type history struct {
	committed map[data.Position][]byte
	snapshots int // that daemons have made themselves
	copies    int // snapshots that daemons have taken from others
}

// readArchive fails if two daemons have committed different entries at one position.
func (r *run) readArchive() history {
	h := history{committed: map[data.Position][]byte{}}
	final := []string{r.archiveOf(0), r.archiveOf(1), r.archiveOf(2)}
	for _, folder := range r.glob(r.Dir, "archive-*") {
		var records []record
		for _, path := range r.glob(folder, "log-*") {
			b, err := os.ReadFile(path)
			r.must(err)
			records = append(records, parseSegment(b)...)
		}
		// No record says that the last entries have committed. The watchers of all daemons have seen the last write.
		if slices.Contains(final, folder) && len(records) > 0 {
			last := &records[len(records)-1]
			last.committed = last.from + data.Position(len(last.entries))
		}
		err := h.add(records)
		if err != nil {
			r.t.Fatalf("logs: %s: %v", filepath.Base(folder), err)
		}
	}
	return h
}

// add takes the committed entries of one state directory.
func (h *history) add(records []record) error {
	log := map[data.Position][]byte{}
	var last record
	var checked data.Position // the entries before it are in the history, or not in this log
	for _, rec := range records {
		length := last.from + data.Position(len(last.entries))
		switch {
		case rec.base <= last.base:
		case rec.term != last.term && rec.base > length:
			h.copies++
		default:
			h.snapshots++
		}
		if rec.term != last.term { // with the snapshot of another daemon, the entries before it may never have committed
			checked = max(checked, rec.base)
		}
		for i, e := range rec.entries {
			log[rec.from+data.Position(i)] = e
		}
		for checked = min(checked, rec.from); checked < rec.committed; checked++ {
			e, known := log[checked], h.committed[checked]
			if e == nil {
				continue
			}
			if known != nil && !bytes.Equal(e, known) {
				return fmt.Errorf("the committed entry %d differs from that of another log", checked)
			}
			h.committed[checked] = e
		}
		last = rec
	}
	return nil
}
