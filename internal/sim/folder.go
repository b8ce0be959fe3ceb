// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"io/fs"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"evensong/internal/server/wal"
)

// folder is a directory in memory. It implements wal.Dir. Like Windows, it cannot rename, replace or remove an open
// file.
type folder map[string]*content

// sectorBytes is the unit in which a disk writes.
const sectorBytes = 512

// content is a file of a folder.
type content struct {
	bytes  []byte
	shared bool // a clone has the same memory
	open   bool
	next   int    // offset of the next Write
	undo   []undo // of the changes since the last Sync
}

// undo has the part of a file that a change has replaced, and the size before it.
type undo struct {
	at, size int
	bytes    []byte
}

func (c *content) Sync() error {
	c.undo = nil
	return nil
}

func (c *content) Close() error {
	c.open = false
	return nil
}

func (c *content) Write(b []byte) (int, error) {
	n, err := c.WriteAt(b, int64(c.next))
	c.next += n
	return n, err
}

func (c *content) WriteAt(b []byte, offset int64) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	at := int(offset)
	c.prepareChange(at, min(at+len(b), len(c.bytes)))
	n := copy(c.bytes[at:], b)
	c.bytes = append(c.bytes, b[n:]...)
	return len(b), nil
}

func (c *content) Truncate(size int64) error {
	c.prepareChange(int(size), len(c.bytes))
	c.bytes = c.bytes[:size]
	return nil
}

// prepareChange lets the caller replace or cut a range of the file, and append to it.
func (c *content) prepareChange(from, to int) {
	c.undo = append(c.undo, undo{from, len(c.bytes), slices.Clone(c.bytes[from:to])})
	if from < to {
		c.unshare()
	}
}

func (c *content) unshare() {
	if c.shared {
		c.bytes = slices.Clone(c.bytes)
		c.shared = false
	}
}

// flip changes a bit of the byte at an offset.
func (c *content) flip(at int) {
	c.unshare()
	c.bytes[at] ^= 1 << (at % 8)
}

// losePower gives each sector its synced or its latest content, and the file a size between the two.
func (c *content) losePower(r *rand.Rand) {
	if len(c.undo) == 0 || r.IntN(4) == 0 {
		return // the system has written all of it
	}
	synced := slices.Clone(c.bytes)
	for _, u := range slices.Backward(c.undo) {
		synced = resize(synced, u.size)
		copy(synced[u.at:], u.bytes)
	}
	sizes := [...]int{len(synced), len(c.bytes), len(synced) + (len(c.bytes)-len(synced))*r.IntN(100)/100}
	kept := resize(synced, sizes[r.IntN(len(sizes))])
	odds := r.IntN(5) // in four, that a sector was written
	for at := 0; at < min(len(kept), len(c.bytes)); at += sectorBytes {
		if r.IntN(4) < odds {
			copy(kept[at:], c.bytes[at:min(at+sectorBytes, len(c.bytes))])
		}
	}
	*c = content{bytes: kept}
}

// resize cuts b, or fills it with zeros.
func resize(b []byte, size int) []byte {
	return append(b, make([]byte, max(0, size-len(b)))...)[:size]
}

func (f folder) Names() ([]string, error) { return slices.Sorted(maps.Keys(f)), nil }
func (f folder) Sync() error              { return nil }

func (f folder) Read(name string) ([]byte, error) {
	if f[name] == nil {
		return nil, fs.ErrNotExist
	}
	return slices.Clone(f[name].bytes), nil
}

func (f folder) Create(name string) (wal.File, error) {
	f[name] = new(content)
	return f.Append(name)
}

func (f folder) Append(name string) (wal.File, error) {
	f[name].open = true
	f[name].next = len(f[name].bytes)
	return f[name], nil
}

// mustBeClosed panics for an open file. An error would not do, because the log ignores the errors of Remove.
func (f folder) mustBeClosed(name string) {
	if f[name] != nil && f[name].open {
		panic("sim: the log renames, replaces or removes the open file " + name)
	}
}

func (f folder) Rename(from, to string) error {
	f.mustBeClosed(from)
	f.mustBeClosed(to)
	f[to] = f[from]
	delete(f, from)
	return nil
}

func (f folder) Remove(name string) error {
	f.mustBeClosed(name)
	delete(f, name)
	return nil
}

// clone returns a closed and synced copy of the files. Later changes to one of the two do not affect the other.
func (f folder) clone() folder {
	c := folder{}
	for name, file := range f {
		file.shared = true
		c[name] = &content{bytes: slices.Clip(file.bytes), shared: true}
	}
	return c
}

// newest returns the name of the last segment of the log; empty: there is none.
func (f folder) newest() (last string) {
	for name := range f {
		if strings.HasPrefix(name, "log-") {
			last = max(last, name)
		}
	}
	return last
}
