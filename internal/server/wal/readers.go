// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"io"
	"io/fs"
	"slices"
	"sync"
)

// readers are the handles with which checks read one file. A paced check keeps a large file open for a long time, and
// Windows neither replaces nor removes an open file.
type readers struct {
	mu      sync.Mutex
	open    []*reader
	evicted bool
}

type reader struct{ io.ReadCloser }

// add opens the file, unless the log has evicted its readers.
func (s *readers) add(name string, open func(name string) (io.ReadCloser, error)) (*reader, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.evicted {
		return nil, fs.ErrClosed
	}
	file, err := open(name)
	if err != nil {
		return nil, err
	}
	r := &reader{file}
	s.open = append(s.open, r)
	return r, nil
}

// close closes a handle, unless evict has done so.
func (s *readers) close(r *reader) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(s.open, r); i >= 0 {
		s.open = slices.Delete(s.open, i, i+1)
		r.Close()
	}
}

// evict closes all handles, and refuses new ones.
func (s *readers) evict() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.open {
		r.Close()
	}
	s.open, s.evicted = nil, true
}
