// SPDX-License-Identifier: Apache-2.0

package frometcd

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"time"

	"go.etcd.io/bbolt"
	bberrors "go.etcd.io/bbolt/errors"

	"evensong/internal/backup"
	"evensong/internal/shared/scratch"
)

// A snapshot is a database of bbolt, followed by its SHA-256. The file member/snap/db of an etcd has no such checksum.

const (
	// sectorBytes divides the size of each database. The rest of a file's size tells whether it has a checksum.
	sectorBytes = 512
	// lockTime is how long an import waits for the lock of a database, which a running etcd holds.
	lockTime = 200 * time.Millisecond
)

var (
	errTruncated  = errors.New("the snapshot is truncated")
	errUnreadable = errors.New("the snapshot has become unreadable: another program has shortened it, " +
		"or its disk fails")
)

// damaged returns the error for a damaged snapshot.
func damaged(format string, a ...any) error {
	return fmt.Errorf("the snapshot is damaged: "+format, a...)
}

// A Snapshot is the content of a file.
type Snapshot struct {
	backup.EtcdSnapshot
	HasChecksum bool
}

// An Input is the file of an import, or its standard input.
type Input struct {
	// WithoutUsers leaves out the users and roles of a snapshot, also those that the daemons would refuse.
	WithoutUsers bool
	Progress     *backup.Progress
	*bufio.Reader
	from io.Reader
}

// NewInput returns an Input for r, which must be at its beginning.
func NewInput(r io.Reader) *Input { return &Input{Reader: bufio.NewReader(r), from: r} }

// IsSnapshot reports whether the input begins as a database of bbolt does.
func (in *Input) IsSnapshot() bool {
	head, err := in.Peek(pageHeaderBytes + 4)
	return err == nil && order.Uint32(head[pageHeaderBytes:]) == magic
}

// ReadSnapshot checks and reads a snapshot, and calls use. The history stays in the file, so it is available only
// during that call, and only in its goroutine. It first copies a pipe to a temporary file.
func (in *Input) ReadSnapshot(ctx context.Context, ignoresChecksum bool, use func(*Snapshot) error) error {
	f, isFile := in.from.(*os.File)
	if !isFile || !isRegular(f) {
		var err error
		f, err = scratch.CreateLarge()
		if err == nil {
			defer f.Close()
			in.Progress.Begin("copying the snapshot", 0)
			_, err = io.Copy(f, interruptible{ctx, in.Progress.Reader(in.Reader)})
		}
		if err != nil {
			return fmt.Errorf("copy the snapshot to a temporary file: %w; name a file, or set TMPDIR", err)
		}
	}
	return readDatabase(ctx, f, ignoresChecksum, in.Progress, func(d *database) error {
		s, err := d.snapshot(ctx, !in.WithoutUsers)
		if err != nil {
			return err
		}
		return use(s)
	})
}

func isRegular(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode().IsRegular()
}

// interruptible is a reader that fails when its context has ended.
type interruptible struct {
	ctx  context.Context
	from io.Reader
}

func (r interruptible) Read(b []byte) (int, error) {
	if r.ctx.Err() != nil {
		return 0, context.Cause(r.ctx)
	}
	return r.from.Read(b)
}

// A database is a file whose pages are checked.
type database struct {
	file
	tx          *bbolt.Tx
	hasChecksum bool
}

// readDatabase checks a file, and calls use. It may close the file.
func readDatabase(ctx context.Context, f *os.File, ignoresChecksum bool, progress *backup.Progress,
	use func(*database) error,
) (err error) {
	info, err := f.Stat()
	if err != nil {
		return err
	}
	rest := info.Size() % sectorBytes
	d := &database{hasChecksum: rest == sha256.Size}
	if rest != 0 && !d.hasChecksum {
		return fmt.Errorf("%w, or has further bytes at its end", errTruncated)
	}
	d.file = file{f, info.Size() - rest, progress}
	_, err = readMeta(f, d.size)
	if err == nil && d.hasChecksum && !ignoresChecksum {
		err = checkSum(ctx, d.file)
	}
	if err != nil {
		return err
	}
	db, err := bbolt.Open(f.Name(), 0, &bbolt.Options{
		ReadOnly: true, Timeout: lockTime, OpenFile: func(string, int, os.FileMode) (*os.File, error) { return f, nil },
	})
	if errors.Is(err, bberrors.ErrTimeout) {
		return errors.New(`a running etcd has this database open; stop it, or use "etcdctl snapshot save"`)
	}
	if err != nil {
		return err
	}
	defer db.Close()
	progress.Begin("checking the snapshot", d.size)
	err = walkPages(ctx, d.file, 0, nil) // with the lock, no etcd changes them
	if err != nil {
		return err
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer catchFault(&err)
	return db.View(func(tx *bbolt.Tx) error {
		d.tx = tx
		return use(d)
	})
}

// catchFault turns a fault in the mapped file into an error. Defer it.
func catchFault(err *error) {
	p := recover()
	_, isFault := p.(interface{ Addr() uintptr })
	switch {
	case isFault:
		*err = errUnreadable
	case p != nil:
		panic(p)
	}
}

// checkSum verifies the checksum that follows a database.
func checkSum(ctx context.Context, f file) error {
	f.progress.Begin("verifying the checksum", f.size)
	sum := sha256.New()
	_, err := io.Copy(sum, interruptible{ctx, f.progress.Reader(io.NewSectionReader(f, 0, f.size))})
	if err != nil {
		return err
	}
	stored := make([]byte, sha256.Size)
	_, err = f.ReadAt(stored, f.size)
	if err == nil && !bytes.Equal(sum.Sum(nil), stored) {
		return damaged("its checksum is wrong")
	}
	return err
}
