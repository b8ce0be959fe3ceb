// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"evensong/internal/shared/durable"
)

// Dir is a directory for a Log. Tests simulate losses of power with a directory of their own. The log never renames,
// replaces or removes a file that it has open, because Windows refuses that.
type Dir interface {
	Names() ([]string, error)
	Read(name string) ([]byte, error)
	Create(name string) (File, error) // an empty file, which replaces one with that name
	Append(name string) (File, error) // an existing file
	Rename(from, to string) error     // replaces a file with that name
	Remove(name string) error
	Sync() error // writes the names to disk
}

// File is a file that is written from the beginning to the end. Write continues after the last Write, also if WriteAt
// has put filler there.
type File interface {
	io.WriteCloser
	io.WriterAt
	Truncate(size int64) error
	Sync() error // writes the content to disk
}

// Folder is a directory of the system, by its path.
type Folder string

func (f Folder) path(name string) string { return filepath.Join(string(f), name) }

// Names lists the files.
func (f Folder) Names() (names []string, err error) {
	list, err := os.ReadDir(string(f))
	for _, e := range list {
		names = append(names, e.Name())
	}
	return names, err
}

// Read reads a file.
func (f Folder) Read(name string) ([]byte, error) { return os.ReadFile(f.path(name)) }

// open opens a file for reading, and returns its size. It refuses a directory, which has the size zero on some systems,
// and would then look like a file that has lost its content.
func (f Folder) open(name string) (*os.File, int64, error) {
	file, err := os.Open(f.path(name))
	if err != nil {
		return nil, 0, err
	}
	info, err := file.Stat()
	if err == nil && info.IsDir() {
		err = &fs.PathError{Op: "read", Path: file.Name(), Err: syscall.EISDIR}
	}
	if err != nil {
		return nil, 0, errors.Join(err, file.Close())
	}
	return file, info.Size(), nil
}

// partBytes is the size of a part of ReadParts.
const partBytes = 4 << 20

// ReadParts is Read for a file that does not change. It calls a function after each part.
func (f Folder) ReadParts(name string, progress func()) ([]byte, error) {
	file, size, err := f.open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	b := make([]byte, size)
	for part := range slices.Chunk(b, partBytes) {
		_, err = io.ReadFull(file, part)
		if err != nil {
			return nil, err
		}
		progress()
	}
	return b, nil
}

// Pieces is Read for a large file that does not change. Its pieces can be freed one by one.
func (f Folder) Pieces(name string) ([][]byte, error) { return f.ReadPieces(name, func() {}) }

// ReadPieces is Pieces, and calls a function after each piece. All but the last have partBytes.
func (f Folder) ReadPieces(name string, progress func()) (pieces [][]byte, err error) {
	file, size, err := f.open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	for left := size; left > 0 || pieces == nil; left -= partBytes {
		piece := make([]byte, min(left, partBytes))
		_, err = io.ReadFull(file, piece)
		if err != nil {
			return nil, err
		}
		pieces = append(pieces, piece)
		progress()
	}
	return pieces, nil
}

// readPieces reads a file in at least one piece.
func readPieces(dir Dir, name string) ([][]byte, error) {
	d, ok := dir.(interface {
		Pieces(string) ([][]byte, error)
	})
	if ok {
		return d.Pieces(name)
	}
	b, err := dir.Read(name)
	return [][]byte{b}, err
}

// Create makes a file that only the daemon's user can read.
func (f Folder) Create(name string) (File, error) {
	return os.OpenFile(f.path(name), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
}

// Append opens a file to continue it.
func (f Folder) Append(name string) (File, error) {
	file, err := os.OpenFile(f.path(name), os.O_WRONLY, 0) // O_APPEND would write behind the filler
	if err != nil {
		return nil, err
	}
	if _, err := file.Seek(0, io.SeekEnd); err != nil {
		file.Close()
		return nil, err
	}
	return continued{file}, nil
}

// continued is the file of Append. On Linux it has a faster Sync.
type continued struct{ *os.File }

// Rename renames a file or a directory. The new name is on disk after Sync.
func (f Folder) Rename(from, to string) error { return durable.Rename(f.path(from), f.path(to)) }

// Remove removes a file. On a disk with ample space, the blocks of a large file may become free a little later.
func (f Folder) Remove(name string) error { return remove(f.path(name)) }

// Sync writes the names to disk.
func (f Folder) Sync() error { return durable.SyncDir(string(f)) }
