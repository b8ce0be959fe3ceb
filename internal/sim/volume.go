// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"syscall"

	"evensong/internal/server/disk"
	"evensong/internal/server/wal"
)

// pageBytes is the size of a page of the system's cache. A kill interrupts a write only between two pages.
const pageBytes = 4096

// errKilled is the result of all operations of a process that has ended.
var errKilled = errors.New("the process has ended")

// volume is a disk with the files of one log. It implements wal.Dir and disk.Volume. It can get full, fail, and lose
// its power. A kill differs from that: the system keeps the unsynced data.
type volume struct {
	r      *rand.Rand
	files  folder   // nil: the host has never had data
	copies []folder // kept copies of replaced data

	unsynced folder // the earlier file of each name that has changed since the last Sync; nil content: there was none
	left     folder // the files as the last process has left them

	boots     int  // counts losses of power
	anonymous bool // the system cannot identify its boots
	erred     bool // the running process has found damage, or an operation has failed, and not by its end

	size    int64 // zero: unlimited
	foreign int64 // bytes of other programs
	greedy  bool  // another program takes all space that becomes free
	reserve int64

	fault error // of all operations after the next ones; nil: they succeed
	steps int   // the number of these next operations; negative: one has failed
}

// failAfter lets some more operations succeed, and all later ones fail. A nil fault ends that.
func (v *volume) failAfter(steps int, fault error) {
	v.steps = steps
	v.fault = fault
}

// step counts an operation, and returns its error.
func (v *volume) step() error {
	if v.fault == nil {
		return nil
	}
	v.steps--
	if v.steps >= 0 {
		return nil
	}
	v.erred = v.erred || !errors.Is(v.fault, errKilled)
	return v.fault
}

// endProcess closes all files. The system keeps their unsynced content.
func (v *volume) endProcess() {
	for _, c := range v.files {
		c.open = false
	}
	v.left = maps.Clone(v.files)
	v.fault = nil
}

// beginProcess takes files that an operator or a fault has put there for synced.
func (v *volume) beginProcess() {
	v.erred = false
	if !maps.Equal(v.files, v.left) {
		v.unsynced = nil
	}
	if v.files == nil {
		v.files = folder{}
	}
}

// losePower keeps or drops each unsynced name and sector. It reports whether there were any.
func (v *volume) losePower() (unsynced bool) {
	v.boots++
	for _, name := range slices.Sorted(maps.Keys(v.unsynced)) {
		unsynced = true
		old := v.unsynced[name]
		switch {
		case v.r.IntN(2) == 0:
		case old == nil:
			delete(v.files, name)
		default:
			v.files[name] = old
		}
	}
	for _, name := range slices.Sorted(maps.Keys(v.files)) {
		unsynced = unsynced || len(v.files[name].undo) > 0
		v.files[name].losePower(v.r)
	}
	v.files = v.files.clone() // two names may have one file
	v.unsynced = nil
	return unsynced
}

// used returns the bytes of the log's files and of the reserve.
func (v *volume) used() int64 {
	sum := v.reserve
	for _, c := range v.files {
		sum += int64(len(c.bytes))
	}
	return sum
}

// squeeze lets other programs take all space but some bytes.
func (v *volume) squeeze(free int64) { v.foreign = max(0, v.size-v.used()-free) }

// release lets the other programs give their space back.
func (v *volume) release() {
	v.foreign = 0
	v.greedy = false
}

func (v *volume) Space() (free, size int64) {
	if v.greedy || v.size == 0 {
		return 0, v.size
	}
	return max(0, v.size-v.foreign-v.used()), v.size
}

// grant returns how many of some further bytes fit on the disk.
func (v *volume) grant(bytes int64) int64 {
	free, size := v.Space()
	if size == 0 {
		return bytes
	}
	return min(bytes, free)
}

// Identity implements wal.Identifier.
func (v *volume) Identity(string, string) string {
	if v.anonymous {
		return ""
	}
	return strconv.Itoa(v.boots)
}

func (v *volume) Reserve() int64 { return v.reserve }
func (v *volume) MakeDir() error { return nil }

func (v *volume) SetReserve(bytes int64) error {
	if v.grant(bytes-v.reserve) < bytes-v.reserve {
		return syscall.ENOSPC
	}
	v.reserve = bytes
	return nil
}

func (v *volume) Keep(kind disk.CopyKind) error {
	err := v.step()
	if err == nil && kind == disk.ReplacedCopy {
		v.copies = append(v.copies, v.files.clone())
	}
	return err
}

func (v *volume) Open(name string) (io.ReadCloser, error) {
	b, err := v.files.Read(name)
	return io.NopCloser(bytes.NewReader(b)), err
}

func (v *volume) Names() ([]string, error)         { return v.files.Names() }
func (v *volume) Read(name string) ([]byte, error) { return v.files.Read(name) }

// change counts an operation on some names.
func (v *volume) change(names ...string) error {
	err := v.step()
	if err != nil {
		return err
	}
	if v.unsynced == nil {
		v.unsynced = folder{}
	}
	for _, name := range names {
		_, changed := v.unsynced[name]
		if !changed {
			v.unsynced[name] = v.files[name]
		}
	}
	return nil
}

func (v *volume) Create(name string) (wal.File, error) {
	err := v.change(name)
	if err != nil {
		return nil, err
	}
	_, err = v.files.Create(name)
	return volumeFile{v.files[name], v}, err
}

func (v *volume) Append(name string) (wal.File, error) {
	err := v.step()
	if err != nil {
		return nil, err
	}
	_, err = v.files.Append(name)
	return volumeFile{v.files[name], v}, err
}

func (v *volume) Rename(from, to string) error {
	err := v.change(from, to)
	if err != nil {
		return err
	}
	return v.files.Rename(from, to)
}

func (v *volume) Remove(name string) error {
	err := v.change(name)
	if err != nil {
		return err
	}
	return v.files.Remove(name)
}

func (v *volume) Sync() error {
	err := v.step()
	if err == nil {
		v.unsynced = nil
	}
	return err
}

// volumeFile is an open file of a volume.
type volumeFile struct {
	*content
	v *volume
}

func (f volumeFile) Write(b []byte) (int, error) {
	n, err := f.WriteAt(b, int64(f.next))
	f.next += n
	return n, err
}

// WriteAt writes a part of b if the disk gets full, or if it is the first operation that fails.
func (f volumeFile) WriteAt(b []byte, offset int64) (int, error) {
	v := f.v
	end := offset + int64(len(b))
	err := v.step()
	switch {
	case err == nil:
	case v.steps < -1:
		end = offset
	case errors.Is(err, errKilled):
		end = max(offset, (end/pageBytes-v.r.Int64N(1+int64(len(b))/pageBytes))*pageBytes)
	default:
		end = offset + v.r.Int64N(int64(len(b))+1)
	}
	size := int64(len(f.bytes))
	most := size + v.grant(end-size)
	if end > most {
		end = max(offset, most)
		err = syscall.ENOSPC
		v.erred = true
	}
	n, _ := f.content.WriteAt(b[:end-offset], offset) // it has no errors
	return n, err
}

func (f volumeFile) Truncate(size int64) error {
	err := f.v.step()
	if err != nil {
		return err
	}
	return f.content.Truncate(size)
}

func (f volumeFile) Sync() error {
	err := f.v.step()
	if err != nil {
		return err
	}
	return f.content.Sync()
}
