// SPDX-License-Identifier: Apache-2.0

// Package store makes an SQLite file a [replicated.DiskMachine].
//
// All members must link the same version of SQLite, because another version can give other results.
package store

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"sync"

	sqlite "github.com/mattn/go-sqlite3"

	"evensong/replicated"
)

// Store is a database with one writer and many readers.
type Store struct {
	path string

	writing sync.Mutex // lets Close wait for a method, which can outlast an OpenDiskMachine that has given up
	writer  *writer

	files   sync.RWMutex // Restore and Close wait for the readers
	readers *sql.DB
	file    *os.File // stays open, because closing any descriptor of the database drops SQLite's locks
}

// Open opens or creates a database.
func Open(path string) (*Store, error) {
	s := &Store{path: path}
	return s, s.open()
}

func (s *Store) open() error {
	w, err := openWriter(s.path)
	if err != nil {
		return err
	}
	file, err := os.Open(s.path)
	if err != nil {
		return errors.Join(err, w.close())
	}
	s.writer, s.file = w, file
	s.readers, _ = sql.Open(readerDriver, s.path+"?_stmt_cache_size=64") // the driver exists
	s.readers.SetMaxOpenConns(maxReaders)
	s.readers.SetMaxIdleConns(maxReaders)
	return nil
}

// Close closes the database.
func (s *Store) Close() error {
	s.writing.Lock()
	defer s.writing.Unlock()
	s.files.Lock()
	defer s.files.Unlock()
	return s.close()
}

func (s *Store) close() error {
	return errors.Join(s.readers.Close(), s.writer.close(), s.file.Close())
}

// Resume implements [replicated.DiskMachine].
func (s *Store) Resume() (string, error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	err := s.writer.rollBack()
	if err != nil {
		return "", err
	}
	row, err := s.writer.row(`SELECT coalesce((SELECT mark FROM _mark),
		(SELECT ? FROM sqlite_schema WHERE tbl_name NOT IN ('_mark', '_requests')), '')`, replicated.Unmarked)
	if err != nil {
		return "", err
	}
	return row[0].(string), nil
}

// Apply implements [replicated.DiskMachine].
func (s *Store) Apply(_ replicated.Moment, op Statement) (Outcome, error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	return s.writer.apply(op)
}

// Commit implements [replicated.DiskMachine].
func (s *Store) Commit(mark string) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	return s.writer.commit(mark)
}

// Sync implements [replicated.DiskMachine]. SQLite itself syncs the main file before it reuses its write-ahead log.
func (s *Store) Sync() error { return cmp.Or(syncPath(s.path+"-wal"), syncPath(filepath.Dir(s.path))) }

func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return cmp.Or(f.Sync(), f.Close())
}

const (
	readerDriver = "sqlite3-reader"
	maxReaders   = 8  // further queries wait
	recursive    = 33 // SQLITE_RECURSIVE, which the driver lacks
)

func init() {
	// A query must change neither the file nor its connection. After BEGIN, later queries would read old data.
	onlyRead := func(action int, _, _, _ string) int {
		switch action {
		case sqlite.SQLITE_SELECT, sqlite.SQLITE_READ, sqlite.SQLITE_FUNCTION, recursive:
			return sqlite.SQLITE_OK
		}
		return sqlite.SQLITE_DENY
	}
	sql.Register(readerDriver, &sqlite.SQLiteDriver{ConnectHook: func(c *sqlite.SQLiteConn) error {
		c.RegisterAuthorizer(onlyRead)
		return nil
	}})
}

// Query reads the last commit. Call Latest first to make that linearizable.
func (s *Store) Query(ctx context.Context, q Statement) ([][]any, error) {
	s.files.RLock()
	defer s.files.RUnlock()
	args := make([]any, len(q.Args))
	for i, arg := range q.Args {
		args[i] = sqlValue(arg)
	}
	rows, err := s.readers.QueryContext(ctx, q.SQL, args...)
	if err != nil {
		return nil, err
	}
	columns, err := rows.Columns()
	table := [][]any{}
	for err == nil && rows.Next() {
		row, into := make([]any, len(columns)), make([]any, len(columns))
		for i := range row {
			into[i] = &row[i]
		}
		table, err = append(table, row), rows.Scan(into...)
	}
	return table, cmp.Or(err, rows.Err(), rows.Close())
}
