// SPDX-License-Identifier: Apache-2.0

package disk

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"evensong/internal/server/wal"
)

const (
	// DataDir is the folder of the state directory that has the files of the log.
	DataDir = "data"
	// reserveFile of the state directory is the reserve: see space.go.
	reserveFile = "reserve"
)

// StateDir is the Volume of a state directory.
type StateDir struct {
	Path   string
	Copies *Copies
	Kept   func(kind CopyKind, path string) // is called for each new copy
}

// Space implements Volume.
func (s *StateDir) Space() (free, size int64) { return diskSpace(s.Path) }

// Reserve implements Volume.
func (s *StateDir) Reserve() int64 {
	info, err := os.Stat(filepath.Join(s.Path, reserveFile))
	if err != nil {
		return 0
	}
	return info.Size()
}

// SetReserve implements Volume.
func (s *StateDir) SetReserve(bytes int64) error {
	path := filepath.Join(s.Path, reserveFile)
	has := s.Reserve()
	if bytes <= has {
		return os.Truncate(path, bytes)
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	err = allocate(f, has, bytes)
	if err != nil {
		err = errors.Join(err, f.Truncate(has))
	}
	return errors.Join(err, f.Close())
}

// fillFile makes a file of size bytes from one that has fewer.
func fillFile(f *os.File, has, size int64) error {
	_, err := f.WriteAt(make([]byte, size-has), has)
	return err
}

// MakeDir implements Volume.
func (s *StateDir) MakeDir() error {
	err := os.Mkdir(filepath.Join(s.Path, DataDir), 0o700)
	if err == nil {
		return syncDir(s.Path)
	}
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	return err
}

// syncDir makes the names in a directory durable.
func syncDir(dir string) error { return wal.Folder(dir).Sync() }

// Keep implements Volume.
func (s *StateDir) Keep(kind CopyKind) error {
	path, fresh, err := s.Copies.Keep(kind, time.Now())
	if fresh {
		s.Kept(kind, path)
	}
	return err
}

// Open implements Volume.
func (s *StateDir) Open(name string) (io.ReadCloser, error) {
	f, err := os.Open(filepath.Join(s.Path, DataDir, name))
	if err != nil {
		return nil, err
	}
	dropCache(f)
	return f, nil
}
