// SPDX-License-Identifier: Apache-2.0

package machines_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"

	"evensong/internal/proto/update"
	"evensong/internal/shared/inproc"
)

// tallies reaches each number by two paths.
type tallies struct {
	List   []*int
	ByName map[string]*int
}

// Apply adds to a number through the map, and returns the sum of the list. Each name ends inside a character.
func (x *tallies) Apply(_ Moment, text string) (sum int) {
	name := text[:2]
	if x.ByName[name] == nil {
		x.ByName[name] = new(int)
		x.List = append(x.List, x.ByName[name])
	}
	*x.ByName[name]++
	for _, n := range x.List {
		sum += *n
	}
	return sum
}

func newTallies() *tallies { return &tallies{ByName: map[string]*int{}} }

// Copies that were restored at different positions stay equal, and each of them can write the next snapshot. A damaged
// side table is an error.
func TestSideTable(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		var copies []*object[*tallies, string, int]
		for i := range 60 {
			if i%20 == 0 {
				copies = append(copies, openAlbum(t, c.open(), newTallies))
			}
			sum, err := copies[i/20].Do(t.Context(), string(rune('a'+i%7))+"é"+page)
			if sum != i+1 || err != nil {
				t.Fatalf("EQUAL: operation %d gives %d: %v", i, sum, err)
			}
			synctest.Wait()
		}
		o := copies[0]
		base := o.Base()
		if err := errors.Join(o.Err(), copies[1].Err()); err != nil || base.Writer != copies[2].Self() {
			t.Fatalf("EQUAL: %v; the snapshot is %+v", err, base)
		}
		damage := []update.Write{piece(base.Position, base.Pieces, []byte("x"))}
		_, err := o.space.inside.Host().Transact(t.Context(), nil, damage)
		if err == nil {
			_, err = openMachine(t.Context(), c.open(), "album", newTallies)
		}
		if !strings.Contains(fmt.Sprint(err), "the snapshot is damaged") {
			t.Errorf("with a damaged table: %v", err)
		}
	})
}

// ownTallies has the fields of tallies, and its own snapshots.
type ownTallies struct{ tallies }

func (x *ownTallies) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(x) }
func (x *ownTallies) Restore(r io.Reader) error  { return json.NewDecoder(r).Decode(x) }

// widerTallies also has another field.
type widerTallies struct {
	ownTallies
	Extra int
}

// A type that gets its own format keeps the sharing of the stored snapshot. With other fields, it does not open.
func TestFormatAddedLater(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		addPages(t, openAlbum(t, c.open(), newTallies), 20)
		own := openAlbum(t, c.open(), func() *ownTallies { return &ownTallies{} })
		if sum := addPages(t, own, 1); sum != 21 {
			t.Errorf("EQUAL: the sum is %d", sum)
		}
		own.space.Close() // otherwise it could write the snapshot for the next copy
		_, err := openMachine(t.Context(), c.open(), "album", func() *widerTallies { return &widerTallies{} })
		if !strings.Contains(fmt.Sprint(err), "which Restore would lose") {
			t.Errorf("a type that would lose the sharing: %v", err)
		}
	})
}

// windows has two slices that overlap after its first operation.
type windows struct{ Line, Head []int }

// Apply adds through one slice, and reads through the other.
func (x *windows) Apply(Moment, string) int {
	if x.Line == nil {
		x.Line = make([]int, 2)
		x.Head = x.Line[:1]
	}
	x.Line[0]++
	return x.Head[0]
}

// A snapshot that would restore another state does not replace the log.
func TestLossySnapshotFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logged := captureLog(t)
		c := newCluster(t, 1)
		fresh := func() *windows { return new(windows) }
		first := openAlbum(t, c.open(), fresh)
		addPages(t, first, 20)
		synctest.Wait()
		if first.space.problems.Count(inproc.ProblemSnapshot) != 1 || !strings.Contains(logged(), "overlap") {
			t.Errorf("the failed snapshot is not reported:\n%s", logged())
		}
		first.space.Close()
		if sum := addPages(t, openAlbum(t, c.open(), fresh), 1); sum != 21 {
			t.Errorf("EQUAL: the sum is %d", sum)
		}
		_, err := openMachine(t.Context(), c.open(), "other", func() *windows {
			line := make([]int, 2)
			return &windows{line, line[:1]}
		})
		if !strings.Contains(fmt.Sprint(err), "overlap") {
			t.Errorf("with an initial state that no snapshot keeps: %v", err)
		}
	})
}
