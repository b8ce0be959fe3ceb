// SPDX-License-Identifier: Apache-2.0

// Package store makes an SQLite file a [replicated.DiskMachine]. The example's README says which SQL it accepts.
//
// All members must link the same version of SQLite, because another version can give other results.
package store

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"

	"evensong/replicated"
)

// Store is a database with one writer and many readers.
type Store struct {
	path string

	writing  sync.Mutex // lets Close wait for a method, which can outlast an OpenDiskMachine that has given up
	writer   *writer    // nil while the files are closed
	isClosed bool

	files   sync.RWMutex // Restore and Close wait for the readers
	readers chan *conn   // has maxReaders places, of which each is nil until its first query
	file    *os.File     // stays open, because closing any descriptor of the database drops SQLite's locks
}

// Open opens or creates a database. It refuses a file of another program with which the members would stop or diverge.
func Open(path string) (*Store, error) {
	s := &Store{path: path, readers: make(chan *conn, maxReaders)}
	for range maxReaders {
		s.readers <- nil
	}
	err := s.open()
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return s, nil
}

func (s *Store) open() error {
	w, err := openWriter(s.path)
	if err != nil {
		return err
	}
	err = w.setUp()
	if err == nil { // this creates the write-ahead log, for Sync
		_, err = w.row("SELECT mark FROM _mark")
	}
	if err == nil {
		s.file, err = os.Open(s.path)
	}
	if err != nil {
		return errors.Join(err, w.close())
	}
	s.writer = w
	return nil
}

// Close closes the database.
func (s *Store) Close() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.files.Lock()
	defer s.files.Unlock()
	s.isClosed = true
	return s.close()
}

func (s *Store) close() (err error) {
	w := s.writer
	if w == nil {
		return os.ErrClosed
	}
	s.writer = nil
	for range maxReaders {
		c := <-s.readers
		if c != nil {
			err = errors.Join(err, c.close())
		}
		s.readers <- nil
	}
	return errors.Join(err, w.close(), s.file.Close())
}

// Resume implements [replicated.DiskMachine].
func (s *Store) Resume() (mark string, err error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.isClosed {
		return "", os.ErrClosed
	}
	if s.writer == nil { // Restore could not open the files again
		s.files.Lock()
		err = s.open()
		s.files.Unlock()
	}
	if err != nil {
		return "", err
	}
	s.writer.batch = nil
	err = s.writer.rollBack()
	if err != nil {
		return "", err
	}
	row, err := s.writer.row(`SELECT coalesce((SELECT mark FROM _mark),
		(SELECT ? FROM sqlite_schema WHERE tbl_name NOT IN ('_mark', '_requests')), '')`, replicated.Unmarked)
	if err != nil {
		return "", err
	}
	return fmt.Sprint(row[0]), nil
}

// Apply implements [replicated.DiskMachine].
func (s *Store) Apply(_ replicated.Moment, op Statement) (Outcome, error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.writer == nil {
		return Outcome{}, os.ErrClosed
	}
	return s.writer.apply(op)
}

// Commit implements [replicated.DiskMachine].
func (s *Store) Commit(mark string) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.writer == nil {
		return os.ErrClosed
	}
	return s.writer.commit(mark)
}

// Sync implements [replicated.DiskMachine]. SQLite itself syncs the main file before it reuses its write-ahead log.
func (s *Store) Sync() error { return cmp.Or(syncFile(s.path+"-wal"), syncDir(s.path)) }

func syncFile(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0) // Windows syncs only a file that is open for writing
	if err != nil {
		return err
	}
	return cmp.Or(f.Sync(), f.Close())
}

// syncDir makes the name of a file survive a power failure.
func syncDir(path string) error {
	if runtime.GOOS == "windows" { // it cannot sync a directory, but NTFS writes its journal of names with each file
		return nil
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return cmp.Or(dir.Sync(), dir.Close())
}
