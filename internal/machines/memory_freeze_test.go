// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"context"
	"encoding/gob"
	"errors"
	"io"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/machines"
	"evensong/internal/testing/testlong"
)

// album is a state machine whose snapshots have the order of a map.
type album struct {
	pages map[int]string
	*albumFaults
}

// albumFaults are shared by the states of one program.
type albumFaults struct {
	loses   atomic.Bool // Restore drops a page
	refuses atomic.Bool // Restore fails
	slow    atomic.Bool // the function from Freeze takes a minute
	living  atomic.Int32
}

// Apply adds a page. An empty one deletes all pages.
func (a *album) Apply(_ Moment, page string) int {
	a.pages[len(a.pages)] = page
	if page == "" {
		clear(a.pages)
	}
	return len(a.pages)
}

func (a *album) Snapshot(w io.Writer) error { return gob.NewEncoder(w).Encode(a.pages) }

func (a *album) Restore(r io.Reader) error {
	if a.refuses.Load() {
		return errors.New("unreadable")
	}
	err := gob.NewDecoder(r).Decode(&a.pages)
	if a.loses.Load() {
		delete(a.pages, 0)
	}
	return err
}

// Discard must not be called, because album has no Freeze.
func (a *album) Discard() { a.living.Add(-1) }

func (f *albumFaults) newAlbum() *album { return &album{map[int]string{}, f} }

// frozenAlbum has the shape of album.
type frozenAlbum album

func (a *frozenAlbum) Apply(m Moment, page string) int { return (*album)(a).Apply(m, page) }
func (a *frozenAlbum) Restore(r io.Reader) error       { return (*album)(a).Restore(r) }

func (a *frozenAlbum) Freeze() func(io.Writer) error {
	frozen := album{pages: maps.Clone(a.pages)}
	return func(w io.Writer) error {
		if a.slow.Load() {
			time.Sleep(time.Minute)
		}
		if a.pages == nil {
			a.living.Add(-1000)
		}
		return frozen.Snapshot(w)
	}
}

func (a *frozenAlbum) Discard() {
	a.living.Add(-1)
	a.pages = nil
}

func (f *albumFaults) newFrozen() *frozenAlbum {
	f.living.Add(1)
	return (*frozenAlbum)(f.newAlbum())
}

func openAlbum[M machine[string, int]](t *testing.T, s *space, fresh func() M) *object[M, string, int] {
	t.Helper()
	return mustOpen(t, s, "album", fresh)
}

// page is a sixteenth of minLog.
var page = strings.Repeat("x", 64<<10)

// addPages returns the number of pages afterwards.
func addPages[M machine[string, int]](t *testing.T, o *object[M, string, int], n int) (pages int) {
	t.Helper()
	for range n {
		var err error
		pages, err = o.Do(t.Context(), page)
		if err != nil {
			t.Fatalf("FULL: %v", err)
		}
		synctest.Wait()
	}
	return pages
}

// problemText returns all problems that a space knows.
func problemText(s *space) string {
	synctest.Wait()
	return strings.Join(s.problems.Texts(), "\n")
}

// A snapshot that its writer cannot restore leaves the log alone. The problem ends with the next good snapshot.
func TestUnusableSnapshot(t *testing.T) {
	testlong.Test(t, "a long simulation")
	synctest.Test(t, func(t *testing.T) {
		var f albumFaults
		tryUnusable(t, f.newAlbum, &f.loses, "let Restore replace the whole state")
		tryUnusable(t, f.newAlbum, &f.refuses, "unreadable")
		if f.living.Load() != 0 {
			t.Error("a type without Freeze was discarded")
		}
	})
}

func tryUnusable[M machine[string, int]](t *testing.T, fresh func() M, fault *atomic.Bool, want string) {
	c := newCluster(t, 1)
	o := openAlbum(t, c.open(), fresh)
	fault.Store(true)
	addPages(t, o, 20)
	if got := problemText(o.space); o.Usage().Log < 20*len(page) || !strings.Contains(got, want) {
		t.Errorf("LOST: the usage is %+v, and the problem %q", o.Usage(), got)
	}
	fault.Store(false)
	addPages(t, o, 20)
	if got := problemText(o.space); o.Usage().Snapshot < minLog || got != "" {
		t.Errorf("after the fix, the usage is %+v, and the problem %q", o.Usage(), got)
	}
	if n := addPages(t, openAlbum(t, c.open(), fresh), 1); n != 41 {
		t.Errorf("LOST: a new copy has %d pages", n)
	}
}

// Several copies with varying bytes need Freeze. A copy without it follows a writer with it.
func TestVaryingSnapshots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f albumFaults
		c := newCluster(t, 1)
		plain := openAlbum(t, c.open(), f.newAlbum)
		frozen := openAlbum(t, c.open(), f.newFrozen)
		addPages(t, frozen, 20)
		if plain.Err() != nil || plain.Usage().Snapshot < minLog {
			t.Errorf("EQUAL: beside Freeze: %v", plain.Err())
		}
		addPages(t, openAlbum(t, c.open(), f.newAlbum), 20)
		if frozen.Err() != nil || plain.Err() == nil || !strings.Contains(plain.Err().Error(), "the method Freeze") {
			t.Errorf("EQUAL: with Freeze: %v; without: %v", frozen.Err(), plain.Err())
		}
	})
}

// Operations continue beside the function from Freeze, and the snapshot has the state from before them.
func TestFreezeDoesNotPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f albumFaults
		c := newCluster(t, 1)
		o := openAlbum(t, c.open(), f.newFrozen)
		f.slow.Store(true)
		began := time.Now()
		addPages(t, o, 30)
		if took := time.Since(began); took > time.Second || !o.Usage().IsWriting {
			t.Errorf("the operations took %v; the usage is %+v", took, o.Usage())
		}
		time.Sleep(2 * time.Minute)
		other := openAlbum(t, c.open(), new(albumFaults).newFrozen)
		if n := addPages(t, other, 1); n != 31 || other.Usage().Snapshot < minLog {
			t.Errorf("LOST: a new copy has %d pages; the usage is %+v", n, other.Usage())
		}
	})
}

// Each state is discarded once, except for the one that Peek reads.
func TestDiscard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f albumFaults
		expect := func(when string, want int32) {
			synctest.Wait()
			if got := f.living.Load(); got != want {
				t.Fatalf("DISCARD: %s, %d states live, want %d", when, got, want)
			}
		}
		c := newCluster(t, 1)
		o := openAlbum(t, c.open(), f.newFrozen)
		openAlbum(t, o.space, f.newFrozen)
		addPages(t, o, 20)
		expect("after a snapshot", 1)
		openAlbum(t, c.open(), f.newFrozen)
		expect("with a second copy", 2)

		ended, cancel := context.WithCancel(t.Context())
		cancel()
		_, canceled := openMachine(ended, c.open(), "album", f.newFrozen)
		o.space.Close()
		_, closed := openMachine(t.Context(), o.space, "album", f.newFrozen)
		if canceled == nil || closed == nil {
			t.Fatal(canceled, closed)
		}
		expect("after Close and failed calls", 2)
	})
}

// The test of a snapshot never overwrites the current state.
func TestReusedState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f albumFaults
		s := newCluster(t, 1).open()
		only := f.newAlbum()
		o := openAlbum(t, s, func() *album { return only })
		f.loses.Store(true)
		if n := addPages(t, o, 20); n != 20 {
			t.Errorf("LOST: the state has %d pages", n)
		}
	})
}

// A type with Freeze gets no call of Restore as a test, whether or not its fields show a shared store.
func TestSharedStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f albumFaults
		f.refuses.Store(true)
		only := f.newFrozen()
		trySharedStore(t, f.newFrozen)
		trySharedStore(t, func() *frozenAlbum { return only })
		trySharedStore(t, func() *frozenAlbum {
			a := new(albumFaults).newFrozen()
			a.refuses.Store(true)
			return a
		})
	})
}

// slowRestore notes a Restore that overlaps Apply, in any of its states.
type slowRestore struct {
	drift
	restoring *atomic.Int32
	t         *testing.T
}

func (s *slowRestore) Restore(r io.Reader) error {
	s.restoring.Add(1)
	defer s.restoring.Add(-1)
	time.Sleep(time.Second)
	return s.drift.Restore(r)
}

func (s *slowRestore) Apply(at Moment, n int) int {
	if s.restoring.Load() > 0 {
		s.t.Error("LOST: Restore runs beside Apply")
	}
	return s.drift.Apply(at, n)
}

// A second caller of OpenMachine does not test the type beside the copy of the first.
func TestConcurrentOpening(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCluster(t, 1).open()
		var restoring atomic.Int32
		var callers sync.WaitGroup
		for range 2 {
			callers.Go(func() {
				fresh := func() *slowRestore { return &slowRestore{restoring: &restoring, t: t} }
				o, err := openMachine(t.Context(), s, "service", fresh)
				if err == nil {
					_, err = o.Do(t.Context(), 1)
				}
				if err != nil {
					t.Error(err)
				}
			})
			time.Sleep(time.Second / 2)
		}
		callers.Wait()
	})
}

func trySharedStore(t *testing.T, fresh func() *frozenAlbum) {
	logged := captureLog(t)
	s := newCluster(t, 1).open()
	openAlbum(t, s, fresh)
	o := openAlbum(t, s, fresh)
	n := addPages(t, o, 20)
	if n != 20 || o.Usage().Snapshot < minLog || logged() != "" {
		t.Errorf("LOST: the state has %d pages, the usage is %+v, and the log has %q", n, o.Usage(), logged())
	}
}

// A stream that does not fit leaves capacity for other programs, and drops its pieces.
func TestStreamGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 8 << 20
		c := newCluster(t, 1)
		c.SetLimit(limit)
		o := openAlbum(t, c.open(), new(albumFaults).newFrozen)
		o.Peek(func(a *frozenAlbum) { a.pages[0] = strings.Repeat("x", limit) })
		c.SetDelay(10 * time.Millisecond)
		addPages(t, o, 16)
		peak := 0
		for range 2000 {
			time.Sleep(time.Millisecond)
			peak = max(peak, c.Size())
		}
		if peak < limit/2 || peak > limit-2*machines.PieceBytes || c.Size() > 2*minLog {
			t.Errorf("FULL: the space had up to %d bytes, and keeps %d", peak, c.Size())
		}
		if got := problemText(o.space); !strings.Contains(got, "raise DataLimit") {
			t.Errorf("the problem is %q", got)
		}
	})
}

// The test of a snapshot does not roll back memory that all states share.
func TestLinkedStates(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		shared := map[int]string{}
		var f albumFaults
		o := openAlbum(t, c.open(), func() *album { return &album{shared, &f} })
		c.SetDelay(time.Millisecond)
		addPages(t, o, 15)
		var last sync.WaitGroup
		last.Go(func() { _, _ = o.Do(t.Context(), page) })
		for !o.IsStoring() {
			time.Sleep(time.Millisecond / 10)
		}
		time.Sleep(time.Millisecond / 10)
		_, err := o.Do(t.Context(), "")
		last.Wait()
		time.Sleep(time.Second)
		if n := addPages(t, o, 1); n != 1 || err != nil {
			t.Errorf("LOST: the state has %d pages: %v", n, err)
		}
		f.loses.Store(true)
		for i := 0; i < 40 && err == nil; i++ {
			_, err = o.Do(t.Context(), page)
		}
		if !errors.Is(err, ErrStopped) {
			t.Errorf("LOST: after Restore has changed the state: %v", err)
		}
	})
}
