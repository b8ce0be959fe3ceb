// SPDX-License-Identifier: Apache-2.0

// Package slots tells programs on the host of a daemon which updates their reads must wait for.
//
// The daemon's shared page has a table of slots. Keys and objects hash to slots. A slot has the position of the last
// update that may have changed one of them. The floor is the position of the last update that may have changed
// anything. A copy can answer a read if it has reached the floor and the slots of that read.
//
// All programs on the host see the same table. So the hash takes a secret, which only the readers of a space get.
//
//	slots.go   the slots of keys and objects     marker.go  the daemon's side
//	siphash.go the hash
package slots

import "evensong/internal/proto/update"

// The table has two parts. All reads of keys in an object depend on its range slot, so keys must not share that one.
const (
	keySlots   = 16 << 10
	rangeSlots = 4 << 10
	// Count is the number of all slots.
	Count = keySlots + rangeSlots
)

// A Slot is an index below Count.
type Slot uint16

// A Pair has the slots that one read depends on.
type Pair [2]Slot

// A Secret is the key of the hash in one space. The zero value is no secret.
type Secret [2]uint64

// Object has the slots of an object.
type Object struct {
	secret Secret // for its keys
	any    Slot   // of each update
	ranges Slot   // of the updates with many or unknown keys
}

// Object returns the slots of an object. The secret must belong to the space.
//
// Roles can permit a program only some of etcd's keys. So that space counts as one object, whose keys are all unknown.
func (s Secret) Object(space, name string) Object {
	if space == update.StoreSpace {
		name = ""
	}
	h := sipHash(s, name)
	return Object{
		secret: Secret{s[0] ^ h, s[1]},
		any:    Slot(h % keySlots),
		ranges: Slot(keySlots + h>>32%rangeSlots),
	}
}

// Read returns the slots for the read of a key. With an empty key, they are for the read of the whole object.
func (o *Object) Read(key string) Pair {
	if key == "" {
		return Pair{o.any, o.any}
	}
	return Pair{o.ranges, Slot(sipHash(o.secret, key) % keySlots)}
}

// written returns the slot for the write of a key, beside o.any. An empty key stands for any key.
func (o *Object) written(key []byte) Slot {
	if len(key) == 0 {
		return o.ranges
	}
	return Slot(sipHash(o.secret, key) % keySlots)
}
