// SPDX-License-Identifier: Apache-2.0

package replicated

import (
	"hash/maphash"
	"iter"
	"sync/atomic"
)

// An index is a hash table from the keys of a map to their slots. Readers take no lock, and one goroutine changes it. A
// table that grows is copied, so the index has many small ones.
type index[V any] struct {
	tables [indexTables]atomic.Pointer[cells[V]]
}

const indexTables = 64

// cells are a hash table with linear probing: a slot is in the first cell that was free, beginning at its hash.
type cells[V any] struct {
	slots []cell[V] // their number is a power of two, and a quarter of them is free
	used  int       // cells that are not free,
	dead  int       // and those among them whose key is gone
}

// A cell has the hash of its key, so that a search loads no other key from memory.
type cell[V any] struct {
	slot atomic.Pointer[slot[V]] // nil: the cell is free
	hash uint64                  // set before slot
}

// at returns cell i, counted around the table.
func (c *cells[V]) at(i uint64) *cell[V] { return &c.slots[i&uint64(len(c.slots)-1)] }

var seed = maphash.MakeSeed()

// look returns the slot of a key with this hash, or nil.
func look[V any, K string | []byte](x *index[V], hash uint64, key K) *slot[V] {
	c := x.tables[hash%indexTables].Load()
	if c == nil {
		return nil
	}
	for i := hash / indexTables; ; i++ {
		at := c.at(i)
		s := at.slot.Load()
		if s == nil || at.hash == hash && s.key == string(key) {
			return s
		}
	}
}

func (x *index[V]) find(key string) *slot[V] { return look(x, maphash.String(seed, key), key) }

// take returns the slot of a key. If there is none, it adds one.
func (x *index[V]) take(key []byte) *slot[V] { return x.takeHashed(maphash.Bytes(seed, key), key) }

func (x *index[V]) takeHashed(hash uint64, key []byte) *slot[V] {
	table := &x.tables[hash%indexTables]
	s := look(x, hash, key)
	if s == nil {
		s = &slot[V]{key: string(key)}
		c := table.Load()
		if c == nil || c.used >= c.capacity() {
			c = c.copy()
			table.Store(c)
		}
		c.add(hash, s)
	} else if s.dead {
		s.dead = false
		table.Load().dead--
	}
	return s
}

// capacity returns the number of keys that fit into the index before it grows.
func (x *index[V]) capacity() (keys int) {
	for i := range x.tables {
		keys += x.tables[i].Load().capacity()
	}
	return keys
}

// capacity returns the number of keys that fit into a table, which may be nil.
func (c *cells[V]) capacity() int {
	if c == nil {
		return 0
	}
	return len(c.slots) / 4 * 3
}

// isLarge reports whether the index has thousands of keys, too many for the processor's near caches.
func (x *index[V]) isLarge() bool {
	c := x.tables[0].Load()
	return c != nil && c.used >= 4096/indexTables
}

// prefetchKeys is how many keys prefetch takes at most.
const prefetchKeys = 64

// prefetch loads the memory that changes of the keys with these hashes need. A single change waits for its cell, then
// its slot, then its key and entry. The loads of each loop here are independent, so the processor overlaps them. The
// result only keeps the compiler from dropping loads.
func (x *index[V]) prefetch(hashes []uint64) (sum byte) {
	var slots [prefetchKeys]*slot[V]
	for i, hash := range hashes {
		if c := x.tables[hash%indexTables].Load(); c != nil {
			slots[i] = c.at(hash / indexTables).slot.Load()
		}
	}
	for i, hash := range hashes {
		c := x.tables[hash%indexTables].Load()
		for k := hash / indexTables; slots[i] != nil && c.at(k).hash != hash; k++ {
			slots[i] = c.at(k + 1).slot.Load()
		}
	}
	for _, s := range slots[:len(hashes)] {
		if s != nil {
			s.entry.Load()
		}
	}
	for _, s := range slots[:len(hashes)] {
		if e := s.present(); e != nil && s.key != "" {
			sum += s.key[0] + byte(e.version)
			e.until.Load()
			if n := len(e.encoded); n > 0 && n <= maxShort { // a later change reuses the entry
				sum += e.encoded[n/2] + e.encoded[n-1]
			}
		}
	}
	return sum
}

// prefetchChanges loads the keys and entries that a reader is about to use, so that their cache misses overlap. The
// result and the directive keep the compiler from dropping the loads.
//
//go:noinline
func prefetchChanges[V any](changes []change[V]) (sum byte) {
	for _, c := range changes {
		c.entry.state.Load()
		if c.key != "" {
			sum += c.key[0]
		}
	}
	return sum
}

// remove notes that the key of a slot is gone. Readers can still find the slot.
func (x *index[V]) remove(s *slot[V]) {
	table := &x.tables[maphash.String(seed, s.key)%indexTables]
	c := table.Load()
	s.dead = true
	c.dead++
	if c.dead > len(c.slots)/2 {
		table.Store(c.copy())
	}
}

// copy returns a table with the same keys, and room for as many more.
func (c *cells[V]) copy() *cells[V] {
	size := 4
	if c != nil {
		for size < 2*(c.used-c.dead+1) {
			size *= 2
		}
	}
	to := &cells[V]{slots: make([]cell[V], size)}
	for hash, s := range c.all() {
		if !s.dead {
			to.add(hash, s)
		}
	}
	return to
}

func (c *cells[V]) add(hash uint64, s *slot[V]) {
	i := hash / indexTables
	for c.at(i).slot.Load() != nil {
		i++
	}
	c.at(i).hash = hash
	c.at(i).slot.Store(s)
	c.used++
}

// all yields the hashes and slots of a table, which may be nil.
func (c *cells[V]) all() iter.Seq2[uint64, *slot[V]] {
	return func(yield func(uint64, *slot[V]) bool) {
		if c == nil {
			return
		}
		for i := range c.slots {
			if s := c.slots[i].slot.Load(); s != nil && !yield(c.slots[i].hash, s) {
				return
			}
		}
	}
}

// all yields the slots that have an entry. An entry can say that its key was deleted.
func (x *index[V]) all() iter.Seq2[*slot[V], *entry[V]] {
	return func(yield func(*slot[V], *entry[V]) bool) {
		for i := range x.tables {
			for _, s := range x.tables[i].Load().all() {
				if e := s.entry.Load(); e != nil && !yield(s, e) {
					return
				}
			}
		}
	}
}
