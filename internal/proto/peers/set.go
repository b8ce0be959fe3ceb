// SPDX-License-Identifier: Apache-2.0

package peers

import (
	"math/bits"

	"evensong/internal/proto/packet"
)

// Set is a set of slots of the table.
type Set [MaxRows / 64]uint64

// Has, Add and Delete take a slot. The other methods change no set.

func (s *Set) Has(i int) bool { return s[i/64]&(1<<(i%64)) != 0 }
func (s *Set) Add(i int)      { s[i/64] |= 1 << (i % 64) }
func (s *Set) Delete(i int)   { s[i/64] &^= 1 << (i % 64) }
func (s Set) Empty() bool     { return s == Set{} }

func (s Set) Len() (n int) {
	for _, w := range s {
		n += bits.OnesCount64(w)
	}
	return n
}

// countIn returns the size of the intersection.
func (s *Set) countIn(t *Set) (n int) {
	for i := range s {
		n += bits.OnesCount64(s[i] & t[i])
	}
	return n
}

// first returns the lowest slot; -1: the set is empty.
func (s *Set) first() int {
	for i, w := range s {
		if w != 0 {
			return 64*i + bits.TrailingZeros64(w)
		}
	}
	return -1
}

func (s Set) Union(t Set) Set {
	for i := range s {
		s[i] |= t[i]
	}
	return s
}

func (s Set) Minus(t Set) Set {
	for i := range s {
		s[i] &^= t[i]
	}
	return s
}

// And returns the intersection.
func (s Set) And(t Set) Set {
	for i := range s {
		s[i] &= t[i]
	}
	return s
}

func (s Set) SubsetOf(t Set) bool { return s.Minus(t).Empty() }

// A SlotMap translates the indices of a Join to slots.
type SlotMap struct {
	List []int // by index; -1: the daemon has no slot
	all  Set
}

// NewSlotMap returns the map with these slots, by index. It keeps the slice.
func NewSlotMap(slots []int) SlotMap {
	sm := SlotMap{List: slots}
	for _, s := range slots {
		if s >= 0 {
			sm.all.Add(s)
		}
	}
	return sm
}

// Of returns the slots whose bits are set. Nearly all bits are, so it looks for the others.
func (sm *SlotMap) Of(b packet.Bits) Set {
	c := sm.all
	for k, x := range b {
		for x = ^x; x != 0; x &= x - 1 {
			i := 8*k + bits.TrailingZeros8(x)
			if i < len(sm.List) && sm.List[i] >= 0 {
				c.Delete(sm.List[i])
			}
		}
	}
	return c
}
