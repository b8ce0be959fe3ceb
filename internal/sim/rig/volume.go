// SPDX-License-Identifier: Apache-2.0

package rig

import (
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"evensong/internal/server/disk"
	"evensong/internal/server/wal"
	"evensong/internal/sim/network"
)

// diskBytes is the size of each disk.
const diskBytes = 1 << 40

var errCrashed = errors.New("the daemon has crashed")

// A volume stands between one run of a daemon and the real files of its log. It has the faults of the host's disk.
// Writes wait in memory until a sync, which takes virtual time, so that a power failure can lose or tear them.
//
// It is kinder than a real disk. Writes become durable when their file is closed or their daemon is killed. Changes of
// names, and the small files of the state directory, are durable at once. The tests of package wal cover those cases.
//
// The mutex of the network guards it.
type volume struct {
	wal.Dir
	host  *Host
	boot  int
	dead  <-chan struct{}
	files []*file // that are open
}

func (v *volume) attach(c *disk.Config) {
	v.Dir = c.Files
	c.Files, c.Volume = v, &space{Volume: c.Volume, host: v.host}
}

// Identity implements [wal.Identifier].
func (v *volume) Identity(string, string) string { return fmt.Sprint("boot ", v.boot) }

// change performs a change, unless the daemon has crashed.
func (v *volume) change(do func() error) error {
	v.host.Net.Lock()
	defer v.host.Net.Unlock()
	if isClosed(v.dead) {
		return errCrashed
	}
	return do()
}

// await waits until the disk has written some bytes, and returns its error.
func (v *volume) await(written int) error {
	for {
		var faults network.Faults
		v.host.Locked(func() { faults = v.host.Faults })
		took := faults.WriteTime() + time.Duration(written)*faults.DiskByteTime
		if faults.HungDisk {
			took = time.Second
		}
		select {
		case <-time.After(took):
		case <-v.dead:
			return errCrashed
		}
		if faults.FailingDisk {
			return syscall.EIO
		}
		if !faults.HungDisk {
			return nil
		}
	}
}

// end closes the files of a daemon that has crashed.
func (v *volume) end(losesPower bool) {
	for _, f := range v.files {
		if losesPower && len(f.pending) > 0 {
			f.pending = f.pending[:1+v.host.Rand.IntN(len(f.pending))]
			torn := &f.pending[len(f.pending)-1]
			torn.bytes = torn.bytes[:v.host.Rand.IntN(len(torn.bytes)+1)]
		}
		if err := errors.Join(f.flush(), f.real.Close()); err != nil {
			v.host.rig.t.Error(err)
		}
	}
	v.files = nil
}

func (v *volume) open(name string, open func(string) (wal.File, error)) (wal.File, error) {
	f := &file{volume: v}
	err := v.change(func() (err error) {
		if f.real, err = open(name); err == nil {
			v.files = append(v.files, f)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

// Create implements [wal.Dir].
func (v *volume) Create(name string) (wal.File, error) { return v.open(name, v.Dir.Create) }

// Append implements [wal.Dir].
func (v *volume) Append(name string) (wal.File, error) { return v.open(name, v.Dir.Append) }

// Rename implements [wal.Dir].
func (v *volume) Rename(from, to string) error {
	return v.change(func() error { return v.Dir.Rename(from, to) })
}

// Remove implements [wal.Dir].
func (v *volume) Remove(name string) error {
	return v.change(func() error { return v.Dir.Remove(name) })
}

// Sync implements [wal.Dir].
func (v *volume) Sync() error {
	return v.change(func() error { return nil })
}

// A file implements [wal.File].
type file struct {
	volume   *volume
	real     wal.File
	pending  []pendingWrite // since the last sync
	unsynced int            // their bytes, without the filler of WriteAt
}

type pendingWrite struct {
	bytes []byte
	write func([]byte) (int, error)
}

// write queues a write of some bytes.
func (f *file) write(b []byte, write func([]byte) (int, error)) (n int, err error) {
	err = f.volume.change(func() error {
		if f.volume.host.FullDisk && len(b) > 0 {
			return syscall.ENOSPC
		}
		n, b = len(b), slices.Clone(b)
		f.pending = append(f.pending, pendingWrite{b, write})
		return nil
	})
	return n, err
}

func (f *file) flush() (err error) {
	for _, w := range f.pending {
		_, failure := w.write(w.bytes)
		err = errors.Join(err, failure)
	}
	f.pending, f.unsynced = nil, 0
	return err
}

func (f *file) Write(b []byte) (int, error) {
	n, err := f.write(b, f.real.Write)
	f.volume.host.Locked(func() { f.unsynced += n })
	return n, err
}

func (f *file) WriteAt(b []byte, at int64) (int, error) {
	return f.write(b, func(b []byte) (int, error) { return f.real.WriteAt(b, at) })
}

func (f *file) Truncate(size int64) error {
	_, err := f.write(nil, func([]byte) (int, error) { return 0, f.real.Truncate(size) })
	return err
}

func (f *file) Sync() error {
	var written int
	f.volume.host.Locked(func() { written = f.unsynced })
	if err := f.volume.await(written); err != nil {
		return err
	}
	return f.volume.change(f.flush)
}

func (f *file) Close() error {
	return f.volume.change(func() error {
		f.volume.files = slices.DeleteFunc(f.volume.files, func(o *file) bool { return o == f })
		return errors.Join(f.flush(), f.real.Close())
	})
}

// space is the [disk.Volume] of a host. It hides the free space of the real disk, and takes none for the reserve.
type space struct {
	disk.Volume
	host    *Host
	reserve int64
}

func (s *space) Space() (free, size int64) {
	s.host.Net.Lock()
	defer s.host.Net.Unlock()
	if s.host.FullDisk {
		return 0, diskBytes
	}
	if s.host.NearlyFullDisk {
		return 1 << 20, diskBytes
	}
	return diskBytes / 2, diskBytes
}

func (s *space) Reserve() int64 { return s.reserve }

func (s *space) SetReserve(size int64) error {
	if free, _ := s.Space(); free == 0 && size > s.reserve {
		return syscall.ENOSPC
	}
	s.reserve = size
	return nil
}
