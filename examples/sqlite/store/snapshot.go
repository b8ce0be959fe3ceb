// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	sqlite "github.com/mattn/go-sqlite3"
)

// A snapshot has these sizes, then the main file, and then the beginning of the write-ahead log.
type sizes struct{ Main, Log int64 }

// Freeze implements [replicated.DiskMachine]. The snapshot needs no copy on this disk, because a read transaction
// keeps later commits out of the main file. Meanwhile they make the write-ahead log grow.
func (s *Store) Freeze() func(io.Writer) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	size, err := s.checkpoint()
	var reader *conn
	if err == nil {
		reader, err = beginReading(s.path)
	}
	if err != nil {
		return func(io.Writer) error { return err }
	}
	main := io.NewSectionReader(s.file, 0, size.Main)
	return func(w io.Writer) error {
		log, err := os.Open(s.path + "-wal")
		if err != nil {
			return errors.Join(err, reader.close())
		}
		err = binary.Write(w, binary.BigEndian, size)
		if err == nil {
			_, err = io.CopyN(w, io.MultiReader(main, log), size.Main+size.Log)
		}
		return errors.Join(err, log.Close(), reader.close())
	}
}

// checkpoint moves the commits to the main file, as far as running queries permit.
func (s *Store) checkpoint() (size sizes, err error) {
	const logHeader, frameHeader = 32, 24
	if s.writer == nil {
		return size, os.ErrClosed
	}
	row, err := s.writer.row("PRAGMA wal_checkpoint(PASSIVE)")
	if err != nil {
		return size, err
	}
	if row[0].(int64) != 0 {
		return size, errors.New("another process writes to the database")
	}
	frames, moved := row[1].(int64), row[2].(int64)
	row, err = s.writer.row("PRAGMA page_size")
	if err != nil {
		return size, err
	}
	if moved < frames {
		size.Log = logHeader + frames*(frameHeader+row[0].(int64))
	}
	size.Main, err = s.file.Seek(0, io.SeekEnd)
	return size, err
}

// beginReading returns a connection that sees the last commit until it is closed.
func beginReading(path string) (*conn, error) {
	c, err := connect(path)
	if err != nil {
		return nil, err
	}
	err = c.exec("BEGIN", "SELECT mark FROM _mark")
	if err != nil {
		return nil, errors.Join(err, c.close())
	}
	return c, nil
}

// Restore implements [replicated.DiskMachine]. It needs disk space for a second database.
func (s *Store) Restore(r io.Reader) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.writer == nil {
		return os.ErrClosed
	}
	next := s.path + ".next"
	remove(next) // after a crash
	defer remove(next)
	err := receive(next, r)
	if err != nil {
		return err
	}
	s.files.Lock()
	defer s.files.Unlock()
	err = cmp.Or(s.close(), checkMerged(s.path))
	if err == nil { // the old log must not return after a power failure
		err = cmp.Or(syncFile(s.path), syncDir(s.path))
	}
	if err == nil {
		err = os.Rename(next, s.path)
	}
	if err == nil { // nor may the new log meet the old file
		err = cmp.Or(syncFile(s.path), syncDir(s.path))
	}
	return errors.Join(err, s.open())
}

func remove(path string) {
	for _, suffix := range []string{"", "-wal", "-shm"} {
		_ = os.Remove(path + suffix) // it may not exist
	}
}

// receive turns a snapshot into a single, synced file.
func receive(path string, r io.Reader) error {
	var size sizes
	err := binary.Read(r, binary.BigEndian, &size)
	if err == nil {
		err = cmp.Or(save(path, r, size.Main), save(path+"-wal", r, size.Log))
	}
	if err != nil {
		return fmt.Errorf("receive the snapshot: %w", err)
	}
	further, err := io.Copy(io.Discard, r) // only io.EOF proves that the transfer has succeeded
	if err != nil {
		return err
	}
	if further > 0 {
		return errors.New("the content is no snapshot of this store")
	}
	w, err := openWriter(path)
	if err != nil {
		return err
	}
	return cmp.Or(w.checkReceived(), w.close(), checkMerged(path), syncFile(path))
}

// checkReceived refuses a file that is no store, or has damaged pages. It must accept all that a store can become, so
// it ignores what SQLite says about constraints and expressions, which follows the check of the pages.
func (w *writer) checkReceived() error {
	isStore, err := w.isStore()
	if !isStore {
		return cmp.Or(err, errors.New("the snapshot lacks the tables of the store"))
	}
	row, err := w.row("PRAGMA quick_check(1)")
	if row != nil && strings.HasPrefix(row[0].(string), "*** in database") {
		return fmt.Errorf("the snapshot is damaged: %s", row[0])
	}
	if errors.Is(err, sqlite.ErrError) || errors.Is(err, sqlite.ErrTooBig) {
		return nil
	}
	return err
}

func save(path string, r io.Reader, size int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.CopyN(f, r, size)
	return cmp.Or(err, f.Close())
}

// checkMerged checks that the last connection has merged the write-ahead log, which would corrupt another main file.
func checkMerged(path string) error {
	_, err := os.Stat(path + "-wal")
	if !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s-wal remains: the disk is full, or another process has the database open", path)
	}
	return nil
}
