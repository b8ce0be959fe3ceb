// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"cmp"
	"encoding/gob"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"

	"evensong/replicated"
)

// A change is an operation. It sets some keys at once, and deletes those whose value is nil.
type change map[string]*string

// EvensongKeys implements [replicated.Keyed], so a read waits only for the changes of its own key.
func (c change) EvensongKeys() []string { return slices.Collect(maps.Keys(c)) }

// A store is a map in memory with a snapshot file. It implements [replicated.DiskMachine]. The log has the changes
// since the last snapshot, so only Sync and Restore write to the disk.
type store struct {
	path    string
	pending change // the open transaction

	mu     sync.RWMutex
	values map[string]string // as of the last commit; nil: Resume must read the file
	mark   string
}

// A snapshot is a stream of gob values: a header, and then its entries. So no encoder or decoder holds the whole map.
type (
	header struct {
		Mark    string
		Entries int
	}
	entry struct{ Key, Value string }
)

// get reads the last commit. Call LatestKey first to make that linearizable.
func (s *store) get(key string) (value string, err error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	value, exists := s.values[key]
	switch {
	case s.values == nil:
		return "", errors.New("the snapshot file is not loaded")
	case !exists:
		return "", replicated.ErrNotFound
	}
	return value, nil
}

func (s *store) Resume() (string, error) {
	s.pending = change{}
	s.mu.Lock()
	defer s.mu.Unlock()
	var err error
	if s.values == nil {
		err = s.load()
	}
	return s.mark, err
}

// load reads the file. The caller holds mu.
func (s *store) load() error {
	values := map[string]string{}
	f, err := os.Open(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		s.values, s.mark = values, ""
		return nil
	}
	if err != nil {
		return err
	}
	mark, err := read(f, func(e entry) { values[e.Key] = e.Value })
	if err == nil {
		s.values, s.mark = values, mark
	}
	return cmp.Or(err, f.Close())
}

// Apply returns how many of the keys existed before.
func (s *store) Apply(_ replicated.Moment, c change) (existed int, _ error) {
	for key, value := range c {
		_, exists := s.values[key] // no lock, because Commit never runs beside Apply
		earlier, isPending := s.pending[key]
		if isPending {
			exists = earlier != nil
		}
		if exists {
			existed++
		}
		s.pending[key] = value
	}
	return existed, nil
}

func (s *store) Commit(mark string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, value := range s.pending {
		if value == nil {
			delete(s.values, key)
		} else {
			s.values[key] = *value
		}
	}
	clear(s.pending)
	s.mark = mark
	return nil
}

func (s *store) Sync() error { return s.replaceFile(s.Freeze()) }

// Freeze copies only the index of the map, because strings never change.
func (s *store) Freeze() func(io.Writer) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	values, mark := maps.Clone(s.values), s.mark
	return func(w io.Writer) error {
		if values == nil { // an empty snapshot must not replace a file that Resume could not read
			return errors.New("the snapshot file is not loaded")
		}
		buffer := bufio.NewWriterSize(w, 256<<10)
		encoder := gob.NewEncoder(buffer)
		err := encoder.Encode(header{mark, len(values)})
		for key, value := range values {
			if err != nil {
				return err
			}
			err = encoder.Encode(entry{key, value})
			delete(values, key) // frees a value that a later commit has replaced
		}
		return cmp.Or(err, buffer.Flush())
	}
}

// Restore passes the snapshot through the file, so that the memory never holds the old map beside the new one.
func (s *store) Restore(r io.Reader) error {
	err := s.replaceFile(func(w io.Writer) error {
		_, err := read(io.TeeReader(r, w), func(entry) {})
		return err
	})
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.values = nil
	return s.load()
}

// read passes the entries of a snapshot to add, and requires io.EOF after them.
func read(r io.Reader, add func(entry)) (mark string, err error) {
	buffer := bufio.NewReaderSize(r, 256<<10)
	decoder := gob.NewDecoder(buffer)
	var h header
	err = decoder.Decode(&h)
	for i := 0; i < h.Entries && err == nil; i++ {
		var e entry
		err = decoder.Decode(&e)
		add(e)
	}
	if errors.Is(err, io.EOF) {
		return "", io.ErrUnexpectedEOF
	}
	if err != nil {
		return "", err
	}
	_, err = buffer.ReadByte()
	if err == nil || h.Entries < 0 {
		return "", errors.New("the content is no snapshot of the map")
	}
	if err != io.EOF { //nolint:errorlint // an error that wraps io.EOF is no proper end
		return "", err
	}
	return h.Mark, nil
}

// replaceFile writes a new file beside the old one, so that a crash leaves one of the two.
func (s *store) replaceFile(write func(io.Writer) error) error {
	next := s.path + ".next"
	f, err := os.Create(next)
	if err != nil {
		return err
	}
	err = cmp.Or(write(f), f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(next, s.path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(next))
	}
	return syncName(s.path)
}

// syncName makes the name of a file survive a power failure.
func syncName(path string) error {
	target, flag := filepath.Dir(path), os.O_RDONLY
	if runtime.GOOS == "windows" { // it cannot sync a directory, but NTFS writes its journal of names with the file
		target, flag = path, os.O_WRONLY
	}
	f, err := os.OpenFile(target, flag, 0)
	if err != nil {
		return err
	}
	return cmp.Or(f.Sync(), f.Close())
}
