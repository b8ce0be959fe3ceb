// SPDX-License-Identifier: Apache-2.0

package robustness

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"evensong/internal/proto/update"
)

// The checker needs all committed requests, but snapshots and wipes remove them from the disks. So a run keeps hard
// links to the segments of each log, and reads their records in the end. Package wal describes the format.

const (
	segmentHeaderBytes = 44
	recordHeaderBytes  = 80
)

// keepArchiving calls archive until ctx ends. A copy lets the daemons make snapshots at moments of their own.
func (r *run) keepArchiving(ctx context.Context) {
	for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		r.archive()
	}
}

// archive links the present segments of all daemons. Each state directory has a folder, and a wipe begins another one.
// Any goroutine may call it.
func (r *run) archive() {
	r.archiving.Lock()
	defer r.archiving.Unlock()
	for i, d := range r.Daemons {
		folder := r.archiveOf(i)
		err := os.MkdirAll(folder, 0o700)
		for _, path := range glob(d.StateDir, "data", "log-*[0-9a-f]") {
			err = errors.Join(err, link(path, folder))
		}
		if err != nil {
			r.t.Error(err)
		}
	}
}

// link links a file into a folder, unless it is gone. A later segment can take the name of an earlier one.
func link(path, folder string) error {
	target, temporary := filepath.Join(folder, filepath.Base(path)), filepath.Join(folder, "link")
	present, err := os.Stat(path)
	linked, _ := os.Stat(target) // nil if there is none
	if err == nil && os.SameFile(present, linked) {
		return nil
	}
	err = os.Link(path, temporary)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, os.Rename(temporary, target))
}

// removeState removes the state directory of a daemon that does not run.
func (r *run) removeState(daemon int) {
	r.archive()
	r.archiving.Lock()
	defer r.archiving.Unlock()
	r.must(os.RemoveAll(r.Daemons[daemon].StateDir))
	r.wipes[daemon]++
}

func (r *run) archiveOf(daemon int) string {
	return filepath.Join(r.Dir, fmt.Sprint("archive-", r.Daemons[daemon].Name, "-", r.wipes[daemon]))
}

// glob returns the paths that match a pattern, in order.
func glob(pattern ...string) []string {
	paths, _ := filepath.Glob(filepath.Join(pattern...)) // the patterns are valid
	return paths
}

// trailerMark stands in place of the length of an entry, after the last one.
const trailerMark = 1<<32 - 1

// A record continues a log at the position from. A snapshot replaces the entries before base.
type record struct {
	term                  [16]byte
	committed, base, from update.Position
	entries               [][]byte
}

// parseSegment returns the records before the first one that is torn, or filler.
func parseSegment(b []byte) (records []record) {
	castagnoli := crc32.MakeTable(crc32.Castagnoli)
	for b = b[segmentHeaderBytes:]; len(b) >= recordHeaderBytes; {
		head, rest := b[:recordHeaderBytes], b[recordHeaderBytes:]
		position := func(at int) update.Position { return update.Position(binary.BigEndian.Uint64(head[at:])) }
		length := binary.BigEndian.Uint64(head[64:])
		if crc32.Checksum(head[:76], castagnoli) != binary.BigEndian.Uint32(head[76:]) || length > uint64(len(rest)) {
			break
		}
		body := rest[:length]
		if crc32.Checksum(body, castagnoli) != binary.BigEndian.Uint32(head[72:]) {
			break
		}
		rec := record{term: [16]byte(head[24:]), committed: position(40), base: position(48), from: position(56)}
		for len(body) > 0 && binary.BigEndian.Uint32(body) != trailerMark {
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
	committed map[update.Position][]byte
	written   map[update.Position][][]byte // the different entries at each position, also uncommitted ones
	snapshots int                          // that daemons have made themselves
	copies    int                          // snapshots that daemons have taken from others
}

// readArchive fails if two daemons have committed different entries at one position.
func (r *run) readArchive() history {
	h := history{committed: map[update.Position][]byte{}, written: map[update.Position][][]byte{}}
	final := []string{r.archiveOf(0), r.archiveOf(1), r.archiveOf(2)}
	for _, folder := range glob(r.Dir, "archive-*") {
		var records []record
		for _, path := range glob(folder, "log-*") {
			b, err := os.ReadFile(path)
			r.must(err)
			records = append(records, parseSegment(b)...)
		}
		// No record says that the last entries have committed. The watchers of all daemons have seen the last write.
		if slices.Contains(final, folder) && len(records) > 0 {
			last := &records[len(records)-1]
			last.committed = last.from + update.Position(len(last.entries))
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
	log := map[update.Position][]byte{}
	var last record
	var checked update.Position // the entries before it are in the history, or not in this log
	for _, rec := range records {
		length := last.from + update.Position(len(last.entries))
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
			p := rec.from + update.Position(i)
			log[p] = e
			if !slices.ContainsFunc(h.written[p], func(other []byte) bool { return bytes.Equal(e, other) }) {
				h.written[p] = append(h.written[p], e)
			}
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

// log returns the committed entries. A snapshot can replace an entry before any record says that it has committed. A
// majority has written it all the same, so it is known if no daemon has written another one there.
func (h *history) log() (entries [][]byte, err error) {
	for p := range slices.Max(slices.Collect(maps.Keys(h.committed))) + 1 {
		e := h.committed[p]
		if e == nil && len(h.written[p]) != 1 {
			return nil, fmt.Errorf("the daemons have written %d entries at the committed position %d", len(h.written[p]), p)
		}
		if e == nil {
			e = h.written[p][0]
		}
		entries = append(entries, e)
	}
	return entries, nil
}
