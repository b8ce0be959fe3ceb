// SPDX-License-Identifier: Apache-2.0

package statedir

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"evensong/internal/server/wal"
	"evensong/internal/shared/durable"
	"evensong/internal/shared/errno"
)

// errDamaged and errNewer are the errors for the content of a file with one line.
var (
	errDamaged = errors.New("the file is damaged")
	errNewer   = errors.New("the file was written by a newer release; use that release or a later one")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func withChecksum(b []byte) []byte {
	return fmt.Appendf(b, "crc32c %08x\n", crc32.Checksum(b, castagnoli))
}

// decodeLine reads the value of a file that begins with a title and the digit of its version. A higher digit means a
// newer file, unless the rest of the line is right for version 1: then the disk has changed the digit.
func decodeLine[T any](b []byte, title, format string, encode func(T) []byte) (T, error) {
	var n, none T
	rest, ok := bytes.CutPrefix(b, []byte(title))
	if !ok || len(rest) < 2 || rest[1] != ' ' {
		return none, errDamaged
	}
	_, err := fmt.Sscanf(string(rest[2:]), format, &n)
	intact := err == nil && bytes.Equal(rest[1:], encode(n)[len(title)+1:])
	switch {
	case intact && rest[0] == '1':
		return n, nil
	case !intact && rest[0] > '1' && rest[0] <= '9':
		return none, errNewer
	}
	return none, errDamaged
}

// readLine decodes a file with one line. A missing file is no error. content names the value, for errors.
func readLine[T any](dir, name, content string, decode func([]byte) (T, error)) (value T, exists bool, err error) {
	path := filepath.Join(dir, name)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return value, false, nil
	}
	if err != nil {
		return value, true, fmt.Errorf("cannot read %s: %w", content, err)
	}
	value, err = decode(b)
	if err != nil {
		return value, true, fmt.Errorf("%s: %w", path, err)
	}
	return value, true, nil
}

// WithAdvice adds to the error of a file that cannot be read what the operator must do.
func WithAdvice(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w. Give all files of the state directory to the user of the daemon, and start it again", err)
	}
	return err
}

// writeState replaces a file. At every moment, either the old or the new one is there, and the new one survives a crash
// after writeState has returned.
func writeState(dir, name string, content []byte) error {
	return replaceFile(dir, name, func(string) ([]byte, error) { return content, nil })
}

// replaceFile is writeState for content that depends on the new file, which still has a temporary path.
func replaceFile(dir, name string, contentOf func(temporary string) ([]byte, error)) error {
	next := filepath.Join(dir, RingFile+".tmp"+rand.Text())
	err := durable.Replace(filepath.Join(dir, name), next, 0o600, func(f *os.File) error {
		content, err := contentOf(next)
		if err == nil {
			_, err = f.Write(content)
		}
		return err
	})
	if err != nil {
		return err
	}
	return syncDir(dir)
}

// syncDir makes the names in a directory durable.
func syncDir(dir string) error { return wal.Folder(dir).Sync() }

// syncParents makes the path of a new state directory durable, also if another program has just created it. Otherwise a
// loss of power could remove the directory with all synced files. Only the error of a failing disk counts, because a
// parent may be read-only, or closed to this user.
func syncParents(dir string, sync func(dir string) error) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	if target, err := filepath.EvalSymlinks(dir); err == nil {
		dir = target
	}
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if err := sync(filepath.Dir(dir)); errno.Is(err, syscall.EIO) {
			return err
		}
	}
	return nil
}

// cleanState removes the files of a crash between create and rename.
func cleanState(dir string) {
	left, err := filepath.Glob(filepath.Join(dir, RingFile+".tmp*"))
	if err != nil {
		return
	}
	for _, f := range left {
		os.Remove(f) // if it stays, no code reads it
	}
}
