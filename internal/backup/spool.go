// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bytes"
	"fmt"
	"os"

	"evensong/internal/shared/scratch"
)

// spoolBytes bounds the memory of a spool, and that of the unsorted records of a table.
const spoolBytes = 8 << 20

// A spool keeps bytes for an import. It moves them from memory to a temporary file when they exceed a limit, so a small
// import needs no disk.
type spool struct {
	limit  int
	memory []byte
	file   *os.File // nil: the bytes are in memory
	size   int64
}

// Write appends bytes.
func (s *spool) Write(b []byte) (n int, err error) {
	s.size += int64(len(b))
	if s.size <= int64(s.limit) {
		s.memory = append(s.memory, b...)
		return len(b), nil
	}
	if s.file == nil {
		err = s.moveToFile()
	}
	if err == nil {
		n, err = s.file.Write(b)
	}
	if err != nil {
		return n, fmt.Errorf("write a temporary file: %w; set TMPDIR to a directory with room for the data", err)
	}
	return n, nil
}

func (s *spool) moveToFile() (err error) {
	s.file, err = scratch.CreateLarge()
	if err != nil {
		return err
	}
	_, err = s.file.Write(s.memory)
	s.memory = nil
	return err
}

// ReadAt implements [io.ReaderAt].
func (s *spool) ReadAt(b []byte, at int64) (int, error) {
	if s.file == nil {
		return bytes.NewReader(s.memory).ReadAt(b, at)
	}
	return s.file.ReadAt(b, at)
}

// close deletes the file.
func (s *spool) close() {
	if s.file != nil {
		_ = s.file.Close() // the import has finished with its content
	}
}
