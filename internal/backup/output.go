// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"unicode"

	"evensong/internal/server/wal"
	"evensong/internal/shared/dataclient"
	"evensong/internal/shared/errno"
	"evensong/internal/shared/scratch"
)

// WriteFile writes a regular file with the content from write. An existing file stays unchanged until the new content
// is complete and on disk. Only its owner can read the file, because values may be secrets. It first removes the
// partial files that killed writers of the same path have left.
func WriteFile(path string, write func(io.Writer) error) error {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		path = real
	}
	partial, err := scratch.CreatePartial(path)
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return &fs.PathError{Op: "write", Path: path, Err: e.Err} // the user does not know the other file
	}
	if err != nil {
		return err
	}
	defer partial.Release()
	f := partial.File
	b := bufio.NewWriterSize(f, 1<<20)
	err = write(b)
	if err == nil {
		err = b.Flush()
	}
	if err == nil {
		err = f.Sync()
	}
	if e := f.Close(); err == nil {
		err = e
	}
	if err == nil {
		err = publish(f.Name(), path)
	}
	if err != nil {
		os.Remove(f.Name())
	}
	return err
}

// publish renames a file within its directory, and writes the name to disk. Not each directory can be synced, so only
// the error of a failing disk counts there.
func publish(from, to string) error {
	dir := wal.Folder(filepath.Dir(to))
	if err := dir.Rename(filepath.Base(from), filepath.Base(to)); err != nil {
		return err
	}
	if err := dir.Sync(); errno.Is(err, syscall.EIO) {
		return err
	}
	return nil
}

// ToTerminal returns a writer for an export to a terminal. It fails at characters that could control the terminal,
// because an escaped value would be imported with other bytes. Each call of Write must have whole characters.
func ToTerminal(w io.Writer) io.Writer { return terminal{w} }

type terminal struct{ to io.Writer }

func (t terminal) Write(b []byte) (int, error) {
	if bytes.ContainsFunc(b, func(r rune) bool { return r != '\n' && unicode.In(r, unicode.Cc, unicode.Bidi_Control) }) {
		return 0, fail(dataclient.Failed, "the data has control characters, which a terminal could interpret or change; "+
			"use -f FILE or a pipe, and omit -t of docker or kubectl")
	}
	return t.to.Write(b)
}
