// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
)

const (
	// unfinished ends the names of files that are not complete.
	unfinished = ".new"
	// syncBytes is how much of a large file is written between two syncs: the syncs of the log would wait for more.
	syncBytes = 4 << 20
)

// replace writes a file that takes the place of one with its name, and returns when it is on disk. After a loss of
// power, the name has the old or the new content.
func (l *Log) replace(name string, content ...[]byte) error {
	temporary := fmt.Sprintf("%s-%x%s", name, l.temporaries.Add(1), unfinished)
	file, err := l.dir.Create(temporary)
	if err != nil {
		return err
	}
	f := &summed{File: file, log: l}
	size := 0
	for _, b := range content {
		size += len(b)
	}
	buf := bufio.NewWriterSize(&steady{file: f}, min(size, bufferBytes))
	for _, b := range content {
		buf.Write(b)
	}
	if err = buf.Flush(); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		l.written.remove(name)
		err = l.dir.Rename(temporary, name)
	}
	if err == nil {
		err = l.noteSync(l.dir.Sync())
	}
	if err != nil {
		l.dir.Remove(temporary) // a full disk needs the space
		return err
	}
	l.written.put(name, f.size, f.sum)
	return nil
}

// steady writes to a file, and syncs it after each syncBytes.
type steady struct {
	file File
	open int // bytes since the last sync
}

func (w *steady) Write(b []byte) (n int, err error) {
	for err == nil && n < len(b) {
		part := b[n:min(len(b), n+syncBytes-w.open)]
		if _, err = w.file.Write(part); err != nil {
			break
		}
		n += len(part)
		if w.open += len(part); w.open == syncBytes {
			w.open, err = 0, w.file.Sync()
		}
	}
	return n, err
}

// readFile reads a file that may be missing. The result is nil then.
func readFile(dir Dir, name string) ([]byte, error) {
	b, err := dir.Read(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("cannot read the replicated data: %w", err)
	}
	return b, nil
}

// seal returns a small file: first line · body · checksum of both 4.
func seal(line string, body []byte) []byte {
	b := append([]byte(line), body...)
	return binary.BigEndian.AppendUint32(b, sum(b))
}

// unseal returns the body of a small file. The error is ErrNewer or ErrDamaged.
func unseal(line string, b []byte) (body []byte, err error) {
	intact := endsWithSum(line, b)
	switch {
	case intact && string(b[:len(line)]) == line:
		return b[len(line) : len(b)-4], nil
	case !intact && hasLaterVersion(b, line):
		return nil, ErrNewer
	}
	return nil, ErrDamaged
}

// hasLaterVersion reports whether b begins with a first line like this one, but with a higher digit. The file is newer
// then, unless its checksum fits the line of this release: in that case the disk has changed the digit.
func hasLaterVersion(b []byte, line string) bool {
	digit := len(line) - 2
	return len(b) >= len(line) && string(b[:digit]) == line[:digit] && b[digit] > line[digit] && b[digit] <= '9'
}

// sumAs is the checksum that b would have if it began with line.
func sumAs(line string, b []byte) uint32 {
	return crc32.Update(sum([]byte(line)), castagnoli, b[len(line):])
}

// endsWithSum reports whether b would end with its checksum if it began with line.
func endsWithSum(line string, b []byte) bool {
	end := len(b) - 4
	return end >= len(line) && sumAs(line, b[:end]) == binary.BigEndian.Uint32(b[end:])
}
