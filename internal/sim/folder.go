// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"io/fs"
	"maps"
	"slices"
	"strings"

	"evensong/internal/datalog"
)

// folder is a directory in memory. It implements datalog.Dir.
type folder map[string]*content

// content is a file of a folder.
type content struct{ bytes []byte }

func (c *content) Sync() error  { return nil }
func (c *content) Close() error { return nil }

func (c *content) Write(b []byte) (int, error) {
	c.bytes = append(c.bytes, b...)
	return len(b), nil
}

func (f folder) Names() ([]string, error) { return slices.Sorted(maps.Keys(f)), nil }
func (f folder) Sync() error              { return nil }

func (f folder) Read(name string) ([]byte, error) {
	if f[name] == nil {
		return nil, fs.ErrNotExist
	}
	return slices.Clone(f[name].bytes), nil
}

func (f folder) Create(name string) (datalog.File, error) {
	f[name] = new(content)
	return f[name], nil
}

func (f folder) Rename(from, to string) error {
	f[to] = f[from]
	delete(f, from)
	return nil
}

func (f folder) Remove(name string) error {
	delete(f, name)
	return nil
}

// clone returns a copy of the files. Later appends to the original or the copy do not affect the other.
func (f folder) clone() folder {
	c := folder{}
	for name, file := range f {
		c[name] = &content{slices.Clip(file.bytes)}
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
