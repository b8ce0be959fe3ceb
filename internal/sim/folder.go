// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"evensong/internal/server/wal"
)

// folder is a directory in memory. It implements wal.Dir. Like Windows, it cannot rename, replace or remove an open
// file.
type folder map[string]*content

// content is a file of a folder.
type content struct {
	bytes []byte
	open  bool
}

func (c *content) Sync() error { return nil }

func (c *content) Close() error {
	c.open = false
	return nil
}

func (c *content) Write(b []byte) (int, error) {
	c.bytes = append(c.bytes, b...)
	return len(b), nil
}

// WriteAt and Truncate refuse, because clones share their bytes. Only filler needs them, which these logs do not use.
func (c *content) WriteAt([]byte, int64) (int, error) { return 0, errors.ErrUnsupported }
func (c *content) Truncate(int64) error               { return errors.ErrUnsupported }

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

// clone returns a closed copy of the files. Later appends to the original or the copy do not affect the other.
func (f folder) clone() folder {
	c := folder{}
	for name, file := range f {
		c[name] = &content{bytes: slices.Clip(file.bytes)}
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
