// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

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
	var reader *sqlite.SQLiteConn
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
			return errors.Join(err, reader.Close())
		}
		err = binary.Write(w, binary.BigEndian, size)
		if err == nil {
			_, err = io.CopyN(w, io.MultiReader(main, log), size.Main+size.Log)
		}
		return errors.Join(err, log.Close(), reader.Close())
	}
}

// checkpoint moves the commits to the main file, as far as running queries permit.
func (s *Store) checkpoint() (size sizes, err error) {
	const logHeader, frameHeader = 32, 24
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

func connect(path string) (*sqlite.SQLiteConn, error) {
	c, err := new(sqlite.SQLiteDriver).Open(path + "?_synchronous=FULL")
	conn, _ := c.(*sqlite.SQLiteConn)
	return conn, err
}

// beginReading returns a connection that sees the last commit until it is closed.
func beginReading(path string) (*sqlite.SQLiteConn, error) {
	c, err := connect(path)
	if err != nil {
		return nil, err
	}
	_, err = c.ExecContext(context.Background(), "BEGIN; SELECT mark FROM _mark", nil)
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// Restore implements [replicated.DiskMachine]. It needs disk space for a second database.
func (s *Store) Restore(r io.Reader) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if s.writer.conn == nil {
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
		err = syncPath(filepath.Dir(s.path))
	}
	if err == nil {
		err = cmp.Or(os.Rename(next, s.path), syncPath(filepath.Dir(s.path)))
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
	if err == nil {
		_, err = io.Copy(io.Discard, r) // only io.EOF proves that the transfer has succeeded
	}
	if err != nil {
		return err
	}
	c, err := beginReading(path)
	if err != nil {
		return err
	}
	return cmp.Or(c.Close(), checkMerged(path), syncPath(path))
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

// Backup writes the last commit, with its mark, to a new SQLite file. VACUUM INTO would not do, because it can change
// rowids, so that a member that starts from the backup would diverge.
func (s *Store) Backup(path string) (err error) {
	s.files.RLock()
	defer s.files.RUnlock()
	from, err := beginReading(s.path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	to, err := connect(path)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	backup, err := to.Backup("main", from, "main")
	if err != nil {
		return err
	}
	isDone, err := backup.Step(-1)
	if err == nil && !isDone {
		err = fmt.Errorf("another process has locked %s", path)
	}
	return cmp.Or(err, backup.Finish())
}
