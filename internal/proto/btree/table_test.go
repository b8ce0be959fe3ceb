// SPDX-License-Identifier: Apache-2.0

package btree

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/binfmt"
	"evensong/internal/testing/testseed"
)

// The entries of a map against a Go map. Snapshots never change.
func TestEntries(t *testing.T) {
	for seed := range testseed.Of(t, 2, 6) {
		r := rand.New(rand.NewPCG(seed, 1))
		var e Table
		want := map[string]string{}
		var snapshots uint64
		type shared struct{ was, is []byte }
		var taken []shared
		var view Table
		var viewed []string
		span, long := 1+r.IntN(4000), r.IntN(200)
		for step := range 20000 {
			key := fmt.Sprint(r.IntN(span))
			if step < 2000 {
				key = fmt.Sprintf("%05d", step) // in their order first
			}
			value := string(bytes.Repeat([]byte{byte(step)}, r.IntN(1+long)))
			if r.IntN(100) == 0 {
				value = string(bytes.Repeat([]byte{byte(step)}, r.IntN(4*leafBytes)))
			}
			grows := step < 10000
			if _, there := want[key]; there && (r.IntN(4) == 0 || (!grows && r.IntN(3) > 0)) {
				delete(want, key)
				e.Remove(e.Find([]byte(key)), snapshots)
			} else if there || grows {
				want[key] = value
				e.Put(e.Find([]byte(key)), AppendEntry(nil, &Entry{Key: []byte(key), Value: []byte(value), Version: uint64(step + 1)}), snapshots)
			}
			if step%1000 == 0 {
				if !slices.Equal(keysIn(&view), viewed) {
					t.Fatalf("seed %d, step %d: VIEW: a view has changed", seed, step)
				}
				view = e.Clone()
				viewed = keysIn(&e)
				snapshots++
				for l := range e.allLeaves {
					taken = append(taken, shared{bytes.Clone(l.buf), l.buf})
				}
			}
			if step%1000 > 1 {
				continue
			}
			var got []string
			e.From([]byte(key), func(x Entry) bool {
				got = append(got, string(x.Key))
				if want[string(x.Key)] != string(x.Value) {
					t.Fatalf("seed %d, step %d: %s has %.20q, want %.20q", seed, step, x.Key, x.Value, want[string(x.Key)])
				}
				return true
			})
			keys := slices.Sorted(maps.Keys(want))
			i, _ := slices.BinarySearch(keys, key)
			if !slices.Equal(got, keys[i:]) || e.count != len(keys) {
				t.Fatalf("seed %d, step %d: %d keys from %q on, want %d; %d in all, want %d", seed, step, len(got), key, len(keys)-i, e.count, len(keys))
			}
			end := fmt.Sprint(r.IntN(span))
			j, _ := slices.BinarySearch(keys, end)
			if n := e.Between([]byte(key), []byte(end)); n != max(j-i, 0) {
				t.Fatalf("seed %d, step %d: %d keys from %q to %q, want %d", seed, step, n, key, end, max(j-i, 0))
			}
			if step%5000 == 0 && i < j {
				e.Cut([]byte(key), []byte(end), snapshots)
				for _, gone := range keys[i:j] {
					delete(want, gone)
				}
			}
			size, room := 0, 0
			for l := range e.allLeaves {
				if !l.isSound() || (len(l.buf) > leafBytes && len(l.ends) > 1) {
					t.Fatalf("seed %d, step %d: a leaf with %d entries in %d bytes", seed, step, len(l.ends), len(l.buf))
				}
				size, room = size+len(l.buf), room+cap(l.buf)
			}
			if room > 5*size+leafBytes {
				t.Fatalf("seed %d, step %d: %d bytes take %d", seed, step, size, room)
			}
		}
		for _, s := range taken {
			if !bytes.Equal(s.was, s.is) {
				t.Fatalf("seed %d: a snapshot has changed", seed)
			}
		}
	}
}

// Entries with tails stay whole among other changes, also in the encoding of a view.
func TestTails(t *testing.T) {
	for seed := range testseed.Of(t, 2, 6) {
		r := rand.New(rand.NewPCG(seed, 2))
		var e, view Table
		var viewed []byte
		want := map[string][]byte{}
		for step := range uint64(3000) {
			key := fmt.Append(nil, r.IntN(300))
			value := bytes.Repeat([]byte{byte(step)}, 2+r.IntN(300))
			p, snapshots := e.Find(key), step/50
			want[string(key)] = value
			switch {
			case p.Found() && r.IntN(2) == 0:
				e.Remove(p, snapshots)
				delete(want, string(key))
			case !p.Found() && r.IntN(3) == 0:
				e.PutWithTail(p, AppendEntry(nil, &Entry{Key: key, Value: value[:1], Version: 1}), value[1:], snapshots)
			default:
				e.Put(p, AppendEntry(nil, &Entry{Key: key, Value: value, Version: 1}), snapshots)
			}
			if step%50 != 49 {
				continue
			}
			if !bytes.Equal(slices.Concat(slices.Collect(view.Pieces)...), viewed) {
				t.Fatalf("seed %d, step %d: VIEW: the encoding differs", seed, step)
			}
			view, viewed = e.Clone(), nil
			for _, key := range slices.Sorted(maps.Keys(want)) {
				viewed = AppendEntry(viewed, &Entry{Key: []byte(key), Value: want[key], Version: 1})
			}
			if err := e.Check(); err != nil {
				t.Fatalf("seed %d, step %d: %v", seed, step, err)
			}
		}
	}
}

// A snapshot from damaged memory can have keys out of order. They load, unless one is there twice.
func TestKeysOutOfOrder(t *testing.T) {
	var b Builder
	for i, key := range []string{"b", "d", "a", "e", "c", "e", "b"} {
		isNew := b.AddAny([]byte(key), AppendEntry(nil, &Entry{Key: []byte(key), Version: 1}))
		if isNew != (i < 5) {
			t.Errorf("key %d, %s, is new: %v", i, key, isNew)
		}
	}
	table := b.Finish()
	if got := strings.Join(keysIn(&table), ""); got != "abcde" {
		t.Errorf("the keys are %s", got)
	}
}

func keysIn(e *Table) (keys []string) {
	e.From(nil, func(x Entry) bool {
		keys = append(keys, string(x.Key))
		return true
	})
	return keys
}

// A key with the tag of another one does not get its place.
func TestHintOfAnotherKey(t *testing.T) {
	var e Table
	for i := range hintedKeys {
		key := fmt.Append(nil, i)
		e.Put(e.Find(key), AppendEntry(nil, &Entry{Key: key, Version: 1}), 0)
	}
	key := []byte("7")
	e.Locate(key)
	b, tag := e.hints.of(key)
	for _, h := range []hint{{tag, 0, 0}, {tag, 1, 0}, {tag, 0, hintedKeys}} {
		b[0] = h
		if got, want := e.Locate(key), e.Find(key); got != want || b[0] == h {
			t.Errorf("with the hint %v, the place is %v, want %v; the new hint is %v", h, got, want, b[0])
		}
	}
}

// Check names each kind of damage. Preload survives it, and Repair drops only the damaged leaf.
func TestDamage(t *testing.T) {
	for i, x := range []struct {
		damage func(*Table)
		want   string
	}{
		{func(e *Table) { e.count++ }, "entries, but counts"},
		{func(e *Table) { e.leaves[0].ends[0]++ }, "is damaged"},
		{func(e *Table) { e.leaves[0] = nil }, "is damaged"},
		{func(e *Table) { e.leaves[0] = &leaf{} }, "is damaged"},
		{func(e *Table) { e.leaves[0] = &leaf{ends: []uint32{7}} }, "is damaged"},
	} {
		var e Table
		for n := range cachedKeys + 2 {
			key := fmt.Append(nil, max(cachedKeys-n, 0)) // the last key comes twice, and starts the hints
			e.Put(e.Locate(key), AppendEntry(nil, &Entry{Key: key, Version: 1}), 0)
		}
		e.Locate([]byte("0"))
		intact := e.Len() - len(e.leaves[0].ends)
		x.damage(&e)
		e.Preload([][]byte{[]byte("0")}, make([]Place, 1))
		if err := e.Check(); !strings.Contains(fmt.Sprint(err), x.want) {
			t.Errorf("damage %d: %v, want %q", i, err, x.want)
		}
		e.Repair(0)
		if err := e.Check(); err != nil || e.Len() < intact {
			t.Errorf("damage %d: %d of %d entries are left: %v", i, e.Len(), intact, err)
		}
	}
}

// FuzzEntry: a table returns any entry that ReadEntry accepts with the same encoding.
func FuzzEntry(f *testing.F) {
	f.Add(AppendEntry(nil, &Entry{Key: []byte("k"), Value: []byte("v"), Version: 1, Client: 2}))
	f.Add(AppendEntry(nil, &Entry{Key: []byte("k"), Version: 1, Lease: 2, Revisions: Revisions{3, 4, 5}}))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := binfmt.Reader{Rest: b}
		x := ReadEntry(&r)
		if r.Short || x.Version == 0 {
			return
		}
		var e Table
		encoded := AppendEntry(nil, &x)
		e.Put(e.Find(x.Key), encoded, 0)
		got := e.Get(e.Find(x.Key))
		if !bytes.Equal(AppendEntry(nil, &got), encoded) {
			t.Errorf("got %+v, want %+v", got, x)
		}
	})
}
