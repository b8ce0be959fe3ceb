// SPDX-License-Identifier: Apache-2.0

package history

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"

	"evensong/internal/shared/durable"
)

// FileName is the log's file in the state directory.
const FileName = "events"

// fileBytes is the size at which the file is written anew, with what the log still has.
const fileBytes = 4 * shelfBytes

// header is the first line of the file.
const header = "evensong events 1\n"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// appendLine adds an event as a line of the file: the checksum of the JSON in eight hexadecimal digits, a space, the
// JSON.
func appendLine(to, event []byte) []byte {
	to = fmt.Appendf(to, "%08x ", crc32.Checksum(event, castagnoli))
	return append(append(to, event...), '\n')
}

// eventOf is the event in a line; nil if the line is damaged.
func eventOf(line []byte) []byte {
	sum, event, ok := bytes.Cut(line, []byte(" "))
	if !ok || string(sum) != fmt.Sprintf("%08x", crc32.Checksum(event, castagnoli)) {
		return nil
	}
	return event
}

// disk is the file of a log. A nil disk writes nothing.
type disk struct {
	path  string
	log   Logger
	file  *os.File
	bytes int64 // of the file
	torn  bool  // the last line may be incomplete
	fails bool  // and the daemon's log says so
	anew  bool  // the file must be written anew
	other bool  // a file of another release, which stays as it is
}

// read passes the events of the file to keep. Damaged lines are left out: a crash may have torn the last one.
func (d *disk) read(keep func(id uint64, event []byte)) {
	f, err := os.Open(d.path)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var b []byte
	if err == nil {
		b, err = io.ReadAll(io.LimitReader(f, 2*fileBytes))
		f.Close()
	}
	if err != nil {
		d.failed(err)
		return
	}
	rest, ok := bytes.CutPrefix(b, []byte(header))
	if !ok && bytes.HasPrefix(b, []byte("evensong events ")) && bytes.Contains(b, []byte("\n")) {
		d.other = true
		d.log.Warn("the event log has the format of another release; events are kept in memory only. To begin a new one, move the file away", "path", d.path)
		return
	}
	d.anew = !ok
	for line := range bytes.Lines(rest) {
		if event := eventOf(bytes.TrimSuffix(line, []byte("\n"))); event != nil {
			if id, ok := IDOf(event); ok {
				keep(id, bytes.Clone(event))
			}
		}
	}
}

// write appends lines to the file. all returns the whole log, for a file that has become too long.
func (d *disk) write(lines []byte, all func() []byte) {
	if d == nil || d.other {
		return
	}
	err := d.open()
	switch {
	case err != nil:
	case d.anew || d.bytes == 0 || d.bytes > fileBytes:
		err = d.renew(append([]byte(header), all()...))
		d.anew = err != nil
	default:
		if d.torn {
			lines = append([]byte("\n"), lines...)
		}
		var n int
		n, err = d.file.Write(lines)
		d.bytes, d.torn = d.bytes+int64(n), err != nil
	}
	if err != nil {
		d.failed(err)
		return
	}
	d.fails = false
}

// open opens the file to append to it.
func (d *disk) open() error {
	if d.file != nil {
		return nil
	}
	f, err := os.OpenFile(d.path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		f.Close()
		return err
	}
	var end [1]byte
	_, _ = f.ReadAt(end[:], info.Size()-1) // an empty file has no last byte
	d.file, d.bytes, d.torn = f, info.Size(), end[0] != '\n'
	return nil
}

// renew replaces the file. At every moment, either the old or the new one is there.
func (d *disk) renew(content []byte) error {
	d.close()
	return durable.Replace(d.path, d.path+".tmp", 0o600, func(f *os.File) error {
		_, err := f.Write(content)
		return err
	})
}

func (d *disk) failed(err error) {
	if !d.fails {
		d.log.Warn("cannot store events; \"evensong events\" will not show them after a restart", "path", d.path, "reason", err.Error())
	}
	d.fails = true
}

func (d *disk) close() {
	if d != nil && d.file != nil {
		d.file.Close()
		d.file = nil
	}
}
