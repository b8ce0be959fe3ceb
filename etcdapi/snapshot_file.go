// SPDX-License-Identifier: Apache-2.0

package etcdapi

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"runtime/debug"
	"time"

	"go.etcd.io/bbolt"

	"evensong/internal/proto/data"
	"evensong/internal/server/disk"
	"evensong/internal/shared/jitter"
	"evensong/internal/shared/scratch"
)

const (
	// bbolt keeps a transaction in memory, and the kernel keeps its pages until they are on disk. So each transaction
	// has only batchBytes, and a sync follows it. A sync of the daemon's log then never waits behind more than that.
	batchBytes = 1 << 20
	// freedBytes is the size of the steps in which the file shrinks at its end.
	freedBytes = 4 << 20
	// rowBytes is the memory that bbolt needs for a row, beside its key and value.
	rowBytes = 128
	// pageBytes is the usual size of etcd's pages.
	pageBytes = 4 << 10
)

// spareSpace is disk.Spare, except in tests.
var spareSpace = disk.Spare

// A snapshotFile is a database of bbolt in a file without a name. So no end of the daemon leaves it behind.
type snapshotFile struct {
	dir  string
	file *os.File
	db   *bbolt.DB // it owns the file
	size int64     // of the database

	tx     *bbolt.Tx
	values []byte // of the transaction
	batch  int    // the memory of the transaction
	keep   int64  // free space for the daemon's next snapshot of its log
}

// write writes the database.
func (f *snapshotFile) write(ctx context.Context, d *data.Dump) error {
	// A failing disk makes a read of bbolt's mapped file fault. That must end only this call.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	size, total := d.Sizes()
	f.keep = int64(total)
	err := f.checkSpace(int64(size))
	if err == nil {
		err = f.open()
	}
	if err != nil {
		return err
	}
	for _, b := range bucketsOf(d) {
		err = f.writeBucket(ctx, b)
		if err != nil {
			return err
		}
	}
	f.values = nil
	return nil
}

func (f *snapshotFile) open() (err error) {
	f.db, err = bbolt.Open(f.dir, 0o600, &bbolt.Options{
		PageSize: pageBytes, NoSync: true, NoGrowSync: true, NoFreelistSync: true,
		OpenFile: func(string, int, os.FileMode) (file *os.File, err error) {
			f.file, err = scratch.Create(f.dir)
			return f.file, err
		},
	})
	return err
}

// checkSpace returns an error unless the file may grow by so many bytes.
func (f *snapshotFile) checkSpace(bytes int64) error {
	lacking := bytes + f.keep - spareSpace(f.dir)
	if lacking <= 0 {
		return nil
	}
	return fmt.Errorf("the disk of %s needs at least %d MiB more of free space", f.dir, lacking>>20+1)
}

func (f *snapshotFile) writeBucket(ctx context.Context, from bucket) error {
	to, err := f.begin(from.name)
	if err != nil {
		return err
	}
	for key, value := range from.rows {
		if f.batch >= batchBytes {
			err = f.commit(ctx)
			if err == nil {
				to, err = f.begin(from.name)
			}
			if err != nil {
				return err
			}
		}
		f.values = append(f.values, value...) // bbolt copies only the key
		f.batch += rowBytes + len(key) + len(value)
		err = to.Put(key, f.values[len(f.values)-len(value):])
		if err != nil {
			return err
		}
	}
	return f.commit(ctx)
}

// begin begins a transaction that appends to a bucket.
func (f *snapshotFile) begin(name string) (b *bbolt.Bucket, err error) {
	f.values = f.values[:0]
	f.batch = 0
	f.tx, err = f.db.Begin(true)
	if err != nil {
		return nil, err
	}
	b, err = f.tx.CreateBucketIfNotExists([]byte(name))
	if err != nil {
		return nil, err
	}
	b.FillPercent = 1
	return b, nil
}

func (f *snapshotFile) commit(ctx context.Context) error {
	err := context.Cause(ctx)
	if err == nil {
		err = f.checkSpace(2 * int64(f.batch)) // pages are at least half full
	}
	if err == nil {
		err = f.tx.Commit()
	}
	if err == nil && f.batch >= batchBytes {
		err = leaveTurn(ctx, f.db.Sync)
	}
	if err != nil {
		return err
	}
	return f.db.View(func(tx *bbolt.Tx) error {
		f.size = tx.Size()
		return nil
	})
}

// leaveTurn calls use, and then sleeps for as long as use took. So the daemon's log gets half of the disk's time.
func leaveTurn(ctx context.Context, use func() error) error {
	began := time.Now()
	err := use()
	jitter.Sleep(ctx, time.Since(began))
	return err
}

// close frees the space of the file. It does so in steps until ctx ends, because a file system that frees a large file
// at once stalls other writes.
func (f *snapshotFile) close(ctx context.Context) {
	if f.db == nil {
		return
	}
	if f.tx != nil {
		_ = f.tx.Rollback() // it has usually ended
	}
	var err error
	for size := f.size - freedBytes; size > 0 && err == nil && ctx.Err() == nil; size -= freedBytes {
		err = leaveTurn(ctx, func() error { return cmp.Or(f.file.Truncate(size), f.file.Sync()) })
	}
	_ = f.db.Close() // the content is of no further use
}
