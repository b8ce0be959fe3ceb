// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"slices"
	"sync"
)

// checkBytes is the size of a read of Check.
const checkBytes = 256 << 10

// Check reads the files again, and compares them with what the log has read or written. It returns an ErrDamaged for
// the first one that differs or is missing. A change that is Whole repairs that. Check may run beside all other
// methods. open opens a file of the directory, and can pace the reads. Its other errors are returned as they are.
// Before the log replaces or removes a file, it closes the file for Check, also during a read.
func (l *Log) Check(open func(name string) (io.ReadCloser, error)) error {
	buf := make([]byte, checkBytes)
	for _, f := range l.written.list() {
		err := f.check(open, buf, &l.written)
		if err != nil && l.written.has(f) { // else the log has replaced or removed the file meanwhile
			if errors.Is(err, ErrDamaged) {
				l.distrustDisk()
			}
			return err
		}
	}
	return nil
}

// Bytes returns the size of the files that Check reads. It may run beside all other methods.
func (l *Log) Bytes() (n uint64) {
	for _, f := range l.written.list() {
		n += max(f.size, f.filled)
	}
	return n
}

// known is the beginning of a file, as the log has read or written it.
type known struct {
	name    string
	readers *readers // also distinguishes files with the same name
	size    uint64
	sum     uint32 // see summed

	marker, filled uint64 // from size to filled, the file has the filler of this marker
}

func (f known) check(open func(name string) (io.ReadCloser, error), buf []byte, v *inventory) error {
	r, err := f.readers.add(f.name, open)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: %s is missing", ErrDamaged, f.name)
	}
	if err != nil {
		return err
	}
	defer f.readers.close(r)
	h := crc32.NewIEEE()
	n, err := io.CopyBuffer(h, io.LimitReader(r, int64(f.size)), buf)
	switch {
	case err != nil:
		return err
	case uint64(n) < f.size:
		return fmt.Errorf("%w: %s has %d of %d bytes", ErrDamaged, f.name, n, f.size)
	case h.Sum32() != f.sum:
		return fmt.Errorf("%w: the content of %s has changed", ErrDamaged, f.name)
	case f.filled <= f.size:
		return nil
	}
	// Damaged filler loses nothing, but it would make the durable state Doubtful after a crash.
	b, err := io.ReadAll(io.LimitReader(r, int64(f.filled-f.size)))
	if err == nil && (f.size+uint64(len(b)) < f.filled || beforeFiller(b, f.marker, f.size) > 0) && v.unchanged(f) {
		return fmt.Errorf("%w: the unused end of %s has changed", ErrDamaged, f.name)
	}
	return err
}

// summed is a file with the size and checksum of all that was written to it. The polynomial is not that of the
// checksums within the file, which could cancel out.
type summed struct {
	File
	log  *Log // learns of failed syncs
	size uint64
	sum  uint32
}

func (f *summed) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	f.size, f.sum = f.size+uint64(n), crc32.Update(f.sum, crc32.IEEETable, b[:n])
	return n, err
}

func (f *summed) Sync() error { return f.log.noteSync(f.File.Sync()) }

// inventory has the files of a log. The log removes a file from it before it replaces or removes that file.
type inventory struct {
	mu      sync.Mutex
	files   map[string]*known
	growing *known // the last segment
}

func (v *inventory) put(name string, size uint64, sum uint32) *known {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.files == nil {
		v.files = map[string]*known{}
	}
	v.files[name] = &known{name: name, readers: new(readers), size: size, sum: sum}
	return v.files[name]
}

func (v *inventory) add(name string, content ...[]byte) {
	size, sum := measure(crc32.IEEETable, content)
	v.put(name, size, sum)
}

// measure returns the length and the checksum of the bytes in some pieces.
func measure(table *crc32.Table, pieces [][]byte) (size uint64, sum uint32) {
	for _, piece := range pieces {
		size += uint64(len(piece))
		sum = crc32.Update(sum, table, piece)
	}
	return size, sum
}

// addGrowing adds the file that grow changes.
func (v *inventory) addGrowing(name string) { v.growing = v.put(name, 0, 0) }

func (v *inventory) grow(size uint64, sum uint32) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.growing.size, v.growing.sum = size, sum
}

// setFiller notes the filler of the growing file. The log sets it to zero before it overwrites or removes filler.
func (v *inventory) setFiller(marker, filled uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.growing.marker, v.growing.filled = marker, filled
}

// unchanged reports whether the log has not touched a file since list returned it.
func (v *inventory) unchanged(f known) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.files[f.name] != nil && *v.files[f.name] == f
}

// remove forgets a file, and returns when no check has it open.
func (v *inventory) remove(name string) {
	v.mu.Lock()
	f := v.files[name]
	delete(v.files, name)
	v.mu.Unlock()
	if f != nil {
		f.readers.evict()
	}
}

func (v *inventory) clear() {
	v.mu.Lock()
	defer v.mu.Unlock()
	clear(v.files)
}

func (v *inventory) has(f known) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.files[f.name] != nil && v.files[f.name].readers == f.readers
}

func (v *inventory) list() (files []known) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(v.files)) {
		files = append(files, *v.files[name])
	}
	return files
}
