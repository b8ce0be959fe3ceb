// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"bytes"
	"encoding/binary"
	"sync"
)

// A process that is killed in a write leaves a torn record, which it has not acknowledged. The system keeps all that
// the process wrote before. So the reader has no doubt about a tail if all of this is true:
//
//   - The file "boot" names the last segment. Each process begins a segment of its own, so the file is void once a
//     release has written that does not know it.
//   - The files have the identity that "boot" notes. So the system has not restarted, the file system was not mounted
//     again, and the files are no copy.
//   - The tail is the beginning of the next record up to the end of a page, and nothing but filler follows. A kill
//     stops a write only there. Other tails are damage, perhaps of a record that was synced.
//
// After a failed sync the writer removes the file, and does not write it again. The disk may refuse the removal, too.
// The last condition still protects then: a kill cannot tear a record whose sync has begun, and the log does not
// continue that segment. The file needs no sync, because a loss of power voids it anyway.
//
// Damage that a check finds removes the file, too. Before that check, a segment that another program has cut at the end
// of a page looks like the trace of a kill.
//
//	"evensong boot 1\n" · marker of the segment 8 · identity · checksum 4
const (
	bootFile = "boot"
	bootLine = "evensong boot 1\n"
	// pageBytes divides the size of a page in the cache of each system.
	pageBytes = 4096
)

// Identifier is a Dir that can tell a killed process from a loss of power. In other directories, each tail is doubtful.
type Identifier interface {
	// Identity returns a text that changes when the system restarts, when the file system is mounted again, and when
	// one of two files is replaced or restored. The log appends to the first file, and never changes the second one.
	// The text is empty if the system cannot tell.
	Identity(growing, constant string) string
}

// bootMark is the writer's state about the file.
type bootMark struct {
	mu         sync.Mutex // a snapshot can fail beside a write
	syncFailed bool
}

// bootOf returns the right content of the file for the last segment; nil: the directory has no identity.
func (l *Log) bootOf(s segment) []byte {
	dir, identifies := l.dir.(Identifier)
	if !identifies {
		return nil
	}
	identity := dir.Identity(s.name(), boundsFile)
	if identity == "" {
		return nil
	}
	return seal(bootLine, append(binary.BigEndian.AppendUint64(nil, s.marker), identity...))
}

// markBoot writes the file for a new segment. If that fails, a torn record of this segment raises doubt.
func (l *Log) markBoot(s segment) {
	l.boot.mu.Lock()
	defer l.boot.mu.Unlock()
	content := l.bootOf(s)
	if content == nil || l.boot.syncFailed {
		return
	}
	_ = l.dir.Remove(bootFile) // a copy of the directory may share the file
	file, err := l.dir.Create(bootFile)
	if err == nil {
		_, _ = file.Write(content)
		_ = file.Close()
	}
}

// noteSync takes the result of a sync, and returns it.
func (l *Log) noteSync(err error) error {
	if err != nil {
		l.distrustDisk()
	}
	return err
}

// distrustDisk removes the file, and keeps this process from writing it again.
func (l *Log) distrustDisk() {
	l.boot.mu.Lock()
	defer l.boot.mu.Unlock()
	l.boot.syncFailed = true
	_ = l.dir.Remove(bootFile)
}

// buffer appends bytes to the last segment. Each write to the system before the last one of a record ends with a page,
// so that a kill between two writes leaves the same tail as a kill within one. The last Flush reports all errors.
func (l *Log) buffer(b []byte) {
	if len(b)+pageBytes <= l.buf.Available() {
		_, _ = l.buf.Write(b)
		return
	}
	offset := l.file.size + uint64(l.buf.Buffered())
	head := int(-offset % pageBytes) // the buffer has room for the rest of its page
	if head > len(b) {
		_, _ = l.buf.Write(b)
		return
	}
	pages := head + (len(b)-head)/pageBytes*pageBytes
	for _, part := range [...][]byte{b[:head], b[head:pages]} {
		_, _ = l.buf.Write(part)
		_ = l.buf.Flush()
	}
	_, _ = l.buf.Write(b[pages:])
}

// endsWithPage reports whether the tail of a segment is the beginning of a record, up to the end of a page. The tail
// lies between two offsets, and only filler follows it.
func endsWithPage(segment []byte, from, to int, marker, number uint64) bool {
	const likeFiller = 8 // the last bytes of the tail can equal the filler by chance
	end := (to + pageBytes - 1) / pageBytes * pageBytes
	if end-to >= likeFiller || end > len(segment) {
		return false
	}
	tail := segment[from:end]
	if len(tail) < recordHeaderBytes {
		start := appendWords(nil, marker, number)
		return bytes.HasPrefix(start, tail) || bytes.HasPrefix(tail, start)
	}
	h, intact := parseHead(tail, marker)
	return intact && h.number == number && h.length > uint64(len(tail)-recordHeaderBytes)
}

// wasKilled reports whether a kill has left the tail of the last segment.
func (r *reading) wasKilled() bool {
	if !r.restEndsWithPage {
		return false
	}
	want := r.bootOf(r.segments[len(r.segments)-1])
	found, err := r.dir.Read(bootFile)
	return err == nil && want != nil && bytes.Equal(found, want)
}

// Killed reports whether Open has dropped a record that a killed process had not completed. It is false after a
// successful Write.
func (l *Log) Killed() bool { return l.tail != nil && l.killed }
