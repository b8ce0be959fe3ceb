// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	"evensong/internal/proto/update"
	"evensong/internal/testing/testseed"
)

// The entries of a map against a Go map. Snapshots never change.
func TestEntries(t *testing.T) {
	for seed := range testseed.Of(t, 2, 6) {
		r := rand.New(rand.NewPCG(seed, 1))
		var e entries
		want := map[string]string{}
		var snapshots uint64
		type shared struct{ was, is []byte }
		var taken []shared
		var view entries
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
			if _, there := want[key]; there && (r.IntN(4) == 0 || !grows && r.IntN(3) > 0) {
				delete(want, key)
				e.remove(e.find([]byte(key)), snapshots)
			} else if there || grows {
				want[key] = value
				e.put(e.find([]byte(key)), appendEntry(nil, &entry{key: []byte(key), value: []byte(value), version: uint64(step + 1)}), snapshots)
			}
			if step%1000 == 0 {
				if !slices.Equal(keysIn(&view), viewed) {
					t.Fatalf("seed %d, step %d: VIEW: a view has changed", seed, step)
				}
				view = e.clone()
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
			e.from([]byte(key), func(x entry) bool {
				if got = append(got, string(x.key)); want[string(x.key)] != string(x.value) {
					t.Fatalf("seed %d, step %d: %s has %.20q, want %.20q", seed, step, x.key, x.value, want[string(x.key)])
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
			if n := e.between([]byte(key), []byte(end)); n != max(j-i, 0) {
				t.Fatalf("seed %d, step %d: %d keys from %q to %q, want %d", seed, step, n, key, end, max(j-i, 0))
			}
			if step%5000 == 0 && i < j {
				e.cut([]byte(key), []byte(end), snapshots)
				for _, gone := range keys[i:j] {
					delete(want, gone)
				}
			}
			size, room := 0, 0
			for l := range e.allLeaves {
				if !l.isSound() || len(l.buf) > leafBytes && len(l.ends) > 1 {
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

// A snapshot from damaged memory can have keys out of order. They load, unless one is there twice.
func TestKeysOutOfOrder(t *testing.T) {
	var b builder
	for i, key := range []string{"b", "d", "a", "e", "c", "e", "b"} {
		isNew := b.addAny([]byte(key), appendEntry(nil, &entry{key: []byte(key), version: 1}))
		if isNew != (i < 5) {
			t.Errorf("key %d, %s, is new: %v", i, key, isNew)
		}
	}
	table := b.finish()
	if got := strings.Join(keysIn(&table), ""); got != "abcde" {
		t.Errorf("the keys are %s", got)
	}
}

func keysIn(e *entries) (keys []string) {
	e.from(nil, func(x entry) bool {
		keys = append(keys, string(x.key))
		return true
	})
	return keys
}

// The limits count at least the memory of the data, also of many small entries, maps, counters or spaces.
func TestMemory(t *testing.T) {
	heap := func() int {
		runtime.GC()
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int(m.HeapAlloc)
	}
	const n = 7_500
	r := rand.New(rand.NewPCG(1, 1))
	order := r.Perm(n)
	for _, x := range []struct {
		name   string
		update func(c *session, i int) []byte
	}{
		{"keys of 10 bytes", func(c *session, i int) []byte { return c.next("m").AppendPut(nil, fmt.Sprintf("%010d", i), nil) }},
		{"keys of 10 bytes, in random order", func(c *session, i int) []byte {
			return c.next("m").AppendPut(nil, fmt.Sprintf("%010d", order[i]), nil)
		}},
		{"values of 100 bytes", func(c *session, i int) []byte {
			return c.next("m").AppendPut(nil, fmt.Sprint(order[i]), make([]byte, 100))
		}},
		{"values of 3000 bytes", func(c *session, i int) []byte {
			return c.next("m").AppendPut(nil, fmt.Sprint(order[i]%(n/10)), make([]byte, 3000))
		}},
		{"maps", func(c *session, i int) []byte { return c.next(fmt.Sprint(i)).AppendPut(nil, "k", nil) }},
		{"maps that were larger", func(c *session, i int) []byte {
			if i%10 == 9 {
				return c.next(fmt.Sprint(i/10)).AppendPut(nil, "k", nil)
			}
			return c.next(fmt.Sprint(i/10)).AppendPut(nil, "k", make([]byte, 500*(i%10)))
		}},
		{"counters", func(c *session, i int) []byte { return c.next(fmt.Sprint(i)).AppendAdd(nil, 1) }},
		{"tied entries", func(c *session, i int) []byte {
			if i%1000 == 0 {
				*c = *enter(c.s, uint64(i+2))
			}
			return c.next("").AppendTransact(nil, nil, []update.Write{putEphemeral("m", fmt.Sprint(order[i]))})
		}},
		{"spaces", func(c *session, i int) []byte {
			c.Space = fmt.Sprint(i)
			return c.next("n").AppendAdd(nil, 1)
		}},
	} {
		before := heap()
		s := New(1000)
		c := enter(s, 1)
		for i := range n {
			if a := s.Apply(x.update(c, i)); a.Answer.Outcome != update.Done {
				t.Fatal(a.Answer.Outcome)
			}
			c.Confirmed = c.Number
		}
		took := heap() - before
		t.Logf("%s: %d bytes, counted as %d", x.name, took, s.Bytes())
		if took > s.Bytes()+1<<18 {
			t.Errorf("%s: %d bytes, counted as %d", x.name, took, s.Bytes())
		}
		runtime.KeepAlive(s)
	}
}
