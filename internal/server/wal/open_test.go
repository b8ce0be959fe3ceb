// SPDX-License-Identifier: Apache-2.0

package wal

import (
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// interrupted is a file that calls a function before each read.
type interrupted struct {
	io.ReadCloser
	before func()
}

func (f interrupted) Read(b []byte) (int, error) {
	f.before()
	return f.ReadCloser.Read(b)
}

// TestChangeDuringCheck: the log can replace and remove each file while Check has it open, and Check finds no damage.
func TestChangeDuringCheck(t *testing.T) {
	changes := map[string]func(*Log, *state){
		"whole":         func(l *Log, s *state) { must(t, l.Write(s.whole(historyBase+2))) },
		"same snapshot": func(l *Log, s *state) { must(t, l.Write(s.whole(historyBase))) },
		"discard":       func(l *Log, _ *state) { must(t, l.Discard()) },
		"append":        func(l *Log, s *state) { s.grow(t, l); s.grow(t, l); must(t, l.Stop()) },
	}
	files, _ := history(t, true)
	for what, change := range changes {
		for _, held := range files.sorted() {
			d, s := history(t, true)
			l, _ := reopen(t, d)
			changed := false
			err := l.Check(func(name string) (io.ReadCloser, error) {
				f, err := d.open(name)
				return interrupted{f, func() {
					if name == held && !changed {
						changed = true
						change(l, s)
					}
				}}, err
			})
			if err != nil || !changed || len(d.refused) > 0 {
				t.Errorf("%s while %s is open: check %v, changed %v, refused %v", what, held, err, changed, d.refused)
			}
			l.Close()
			if i := slices.IndexFunc(d.all, func(c *content) bool { return c.handles != 0 }); i >= 0 {
				t.Errorf("%s while %s is open: a file stays open", what, held)
			}
		}
	}
}

// TestChecksBesideWrites: two checks read real files while the log replaces them. No write fails, and old files go.
func TestChecksBesideWrites(t *testing.T) {
	dir, s := Folder(t.TempDir()), &state{epoch: 5}
	l, _ := reopen(t, dir)
	defer l.Close()
	var done atomic.Bool
	var checks sync.WaitGroup
	defer checks.Wait()
	defer done.Store(true)
	for range 2 {
		checks.Go(func() {
			for ; !done.Load(); time.Sleep(time.Millisecond) {
				err := l.Check(func(name string) (io.ReadCloser, error) {
					f, err := os.Open(dir.path(name))
					return interrupted{f, func() { time.Sleep(5 * time.Millisecond) }}, err
				})
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	for i := range 20 {
		s.grow(t, l)
		s.grow(t, l)
		must(t, l.Write(s.whole(i+1)))
	}
	left, err := dir.Names()
	left = slices.DeleteFunc(left, func(name string) bool { return name == bootFile })
	if len(left) != 5 { // bounds, list, segment, snapshot and lineage
		t.Errorf("the directory has %v, %v", left, err)
	}
}
