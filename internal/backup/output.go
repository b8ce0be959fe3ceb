// SPDX-License-Identifier: Apache-2.0

package backup

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
	"unicode"

	"evensong/internal/shared/dataclient"
	"evensong/internal/shared/durable"
	"evensong/internal/shared/errno"
)

// abandonedAfter is the time without a write after which a partial file counts as that of a killed export.
const abandonedAfter = 10 * time.Minute

// WriteFile writes a regular file with the content from write. An existing file stays unchanged until the new content
// is complete and on disk. Only its owner can read the file, because values may be secrets.
func WriteFile(path string, write func(io.Writer) error) error {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		path = real
	} else if target, err := os.Readlink(path); err == nil {
		return fmt.Errorf("%s is a link to %s, which does not exist; name that file instead", path, target)
	}
	dir, prefix := filepath.Dir(path), "."+filepath.Base(path)+".partial-"
	removeAbandoned(dir, prefix)
	next := filepath.Join(dir, prefix+rand.Text())
	err := durable.Replace(path, next, 0o600, func(f *os.File) error {
		b := bufio.NewWriterSize(f, 1<<20)
		return cmp.Or(write(b), b.Flush())
	})
	if e, ok := errors.AsType[*fs.PathError](err); ok && e.Path == next {
		e.Op, e.Path = "write", path // the user does not know the other file
	}
	if e, ok := errors.AsType[*os.LinkError](err); ok {
		return fmt.Errorf("cannot replace %s: %w; if the file is mounted, mount its directory instead", path, e.Err)
	}
	if err != nil {
		return err
	}
	if err := durable.SyncDir(dir); errno.Is(err, syscall.EIO) { // not each directory can be synced
		return err
	}
	return nil
}

// removeAbandoned removes the partial files that killed exports have left.
func removeAbandoned(dir, prefix string) {
	entries, _ := os.ReadDir(dir) // the user may only have the right to write there
	for _, e := range entries {
		suffix, found := strings.CutPrefix(e.Name(), prefix)
		if !found || strings.Contains(suffix, ".") {
			continue
		}
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > abandonedAfter {
			_ = os.Remove(filepath.Join(dir, e.Name()))
		}
	}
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
