// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
)

// disk is a directory on a disk that can lose its power at any operation, and reports errors now and then. After a loss
// of power, each unsynced sector and name may be there or not, and a sector can have any of its unsynced
// versions. Like Windows, it refuses to rename, replace or remove an open file.
type disk struct {
	r      *rand.Rand
	now    map[string]*content // what processes see
	safe   map[string]*content // certain content after a loss of power
	names  []func(map[string]*content)
	left   int // operations until the end; negative: none are done
	faults int // one of so many operations fails; zero: none
	all    []*content

	refused []string // names of the open files that a process has tried to rename, replace or remove
}

// content is the content of a file.
type content struct {
	now, safe []byte
	writes    []write // not synced
	handles   int
}

type write struct {
	at   int
	b    []byte
	cuts bool // the file ends at at
}

const sector = 512

var (
	errPower = errors.New("the power is gone")
	errFull  = errors.New("no space left on device")
	errIO    = errors.New("input/output error")
	errInUse = errors.New("the file is open")
)

func newDisk(r *rand.Rand) *disk {
	return &disk{r: r, now: map[string]*content{}, safe: map[string]*content{}, left: math.MaxInt}
}

// step counts an operation.
func (d *disk) step() error {
	if d.left--; d.left < 0 {
		return errPower
	}
	if d.faults > 0 && d.r.IntN(d.faults) == 0 {
		return errIO
	}
	return nil
}

// restart gives the disk to a new process. After a loss of power, it has only the surviving content.
func (d *disk) restart(power bool) {
	d.left = math.MaxInt
	for _, c := range d.now {
		c.handles = 0
	}
	if !power {
		return
	}
	d.now = d.safe
	for _, change := range d.names {
		if d.r.IntN(2) == 0 {
			change(d.now)
		}
	}
	d.names = nil
	d.safe = maps.Clone(d.now)
	odds := d.r.IntN(5) // in four, that a sector was written
	for _, c := range d.all {
		for _, w := range c.writes {
			if w.cuts && d.r.IntN(2) == 0 {
				c.keep(w, nil)
			}
			for at := w.at; at < w.at+len(w.b); {
				end := min((at/sector+1)*sector, w.at+len(w.b))
				if d.r.IntN(4) < odds {
					if d.r.IntN(8) == 0 {
						end = at + 1 + d.r.IntN(end-at) // torn
					}
					c.keep(write{at: at, b: w.b[at-w.at : end-w.at]}, d.r)
				}
				at = (at/sector + 1) * sector
			}
		}
		c.writes = nil
		c.now = slices.Clone(c.safe)
	}
	d.all = slices.DeleteFunc(d.all, func(c *content) bool {
		for _, x := range d.now {
			if x == c {
				return false
			}
		}
		return true
	})
}

// keep writes to the disk itself. A hole before it has zeros, or what another file has left there.
func (c *content) keep(w write, r *rand.Rand) {
	if w.cuts {
		c.safe = c.safe[:min(w.at, len(c.safe))]
		return
	}
	if hole := w.at + len(w.b) - len(c.safe); hole > 0 {
		old := len(c.safe)
		c.safe = append(c.safe, make([]byte, hole)...)
		if r != nil && r.IntN(2) == 0 {
			copy(c.safe[old:], c.now)
		}
	}
	copy(c.safe[w.at:], w.b)
}

func (d *disk) change(f func(map[string]*content)) {
	f(d.now)
	d.names = append(d.names, f)
}

func (d *disk) Names() ([]string, error) { return slices.Collect(maps.Keys(d.now)), nil }

func (d *disk) Read(name string) ([]byte, error) {
	if c := d.now[name]; c != nil {
		return slices.Clone(c.now), nil
	}
	return nil, fs.ErrNotExist
}

func (d *disk) open(name string) (io.ReadCloser, error) {
	b, err := d.Read(name)
	if err != nil {
		return nil, err
	}
	return &readHandle{d.handle(d.now[name]), bytes.NewReader(b)}, nil
}

// refuse returns an error if one of the files is open.
func (d *disk) refuse(names ...string) error {
	for _, name := range names {
		if c := d.now[name]; c != nil && c.handles > 0 {
			d.refused = append(d.refused, name)
			return errInUse
		}
	}
	return nil
}

// clone returns a disk with the same files, all of them synced.
func (d *disk) clone(r *rand.Rand) *disk {
	c := newDisk(r)
	for name, f := range d.now {
		c.put(name, f.now)
	}
	return c
}

// put sets the content of a file behind the back of the log; nil removes the file.
func (d *disk) put(name string, b []byte) {
	delete(d.now, name)
	if b != nil {
		d.now[name] = &content{now: slices.Clone(b), safe: slices.Clone(b)}
	}
	d.safe = maps.Clone(d.now)
}

func (d *disk) Create(name string) (File, error) {
	if err := d.step(); err != nil {
		return nil, err
	}
	c := new(content)
	d.all = append(d.all, c)
	d.change(func(m map[string]*content) { m[name] = c })
	return d.handle(c), nil
}

func (d *disk) Append(name string) (File, error) {
	if err := d.step(); err != nil {
		return nil, err
	}
	return d.handle(d.now[name]), nil
}

func (d *disk) Rename(from, to string) error {
	if err := cmp.Or(d.step(), d.refuse(from, to)); err != nil {
		return err
	}
	c := d.now[from]
	d.change(func(m map[string]*content) {
		if m[from] == c {
			delete(m, from)
		}
		m[to] = c
	})
	return nil
}

func (d *disk) Remove(name string) error {
	if err := cmp.Or(d.step(), d.refuse(name)); err != nil {
		return err
	}
	d.change(func(m map[string]*content) { delete(m, name) })
	return nil
}

func (d *disk) Sync() error {
	if err := d.step(); err != nil {
		return err
	}
	d.names = nil
	d.safe = maps.Clone(d.now)
	return nil
}

// handle is an open file.
type handle struct {
	d      *disk
	c      *content
	at     int // of the next Write
	closed bool
}

func (d *disk) handle(c *content) *handle {
	c.handles++
	return &handle{d: d, c: c, at: len(c.now)}
}

// readHandle is a file that is open for reading.
type readHandle struct {
	*handle
	rest io.Reader
}

func (h *readHandle) Read(b []byte) (int, error) {
	if h.closed {
		return 0, fs.ErrClosed
	}
	return h.rest.Read(b)
}

func (h *handle) Write(b []byte) (int, error) {
	n, err := h.WriteAt(b, int64(h.at))
	h.at += n
	return n, err
}

// Truncate shortens the file. Like a file system, it zeroes the rest of the last sector in a write of its own.
func (h *handle) Truncate(size int64) error {
	if err := h.d.step(); err != nil {
		return err
	}
	at := min(int(size), len(h.c.now))
	zeros := make([]byte, min(sector-at%sector, len(h.c.now)-at))
	h.c.writes = append(h.c.writes, write{at: at, b: zeros}, write{at: at, cuts: true})
	h.c.now = h.c.now[:at]
	return nil
}

func (h *handle) WriteAt(b []byte, offset int64) (int, error) {
	if h.closed {
		return 0, fs.ErrClosed
	}
	err := h.d.step()
	n := len(b)
	if err != nil {
		n = h.d.r.IntN(n + 1)
	}
	if err == errIO {
		err = errFull
	}
	at := int(offset)
	h.c.writes = append(h.c.writes, write{at: at, b: slices.Clone(b[:n])})
	h.c.now = append(h.c.now, make([]byte, max(at+n-len(h.c.now), 0))...)
	copy(h.c.now[at:], b[:n])
	return n, err
}

// Sync writes all to disk. After an error the system forgets some of it, and shows it to readers all the same.
func (h *handle) Sync() error {
	err := h.d.step()
	if err == errPower {
		return err
	}
	for _, w := range h.c.writes {
		if err == nil || h.d.r.IntN(2) == 0 {
			h.c.keep(w, nil)
		}
	}
	h.c.writes = nil
	return err
}

func (h *handle) Close() error {
	if h.closed {
		return fs.ErrClosed
	}
	h.closed = true
	h.c.handles--
	return nil
}
