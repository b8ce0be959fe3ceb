// SPDX-License-Identifier: Apache-2.0

package data

import (
	"encoding/binary"
	"fmt"

	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// space is a space: package replicated opens it by its name.
type space struct {
	name    string
	bytes   int // with the costs of the space, its objects and its entries
	objects map[string]*object
	names   keys[*object]

	machineBytes int // the part of bytes that only the limit of all data bounds: see room_machines.go

	leaseTables
	firstDue []byte // the key of its row in State.due; nil: it has no leases
	imported uint64 // see State.Imported
}

// object is a map or a log. All counters of a space are entries of one object without a name: the name of a counter is
// its key there. So a snapshot shares a million counters with the state, as it does with a million entries of a map. An
// error in one of them freezes all.
type object struct {
	space     *space
	name      string
	kind      update.Kind
	hasHolder bool   // it is a lock or an election
	isTouched bool   // it is in diskLogs.touched
	counted   int32  // its entries, as State.locks or State.elections has them
	frozen    string // why it takes no more operations
	entries   btree.Table
	store     *Store // not nil: this is the map of the store
}

func newSpace(name string) *space { return &space{name: name, objects: map[string]*object{}} }

func (sp *space) add(o *object) {
	o.space = sp
	sp.objects[o.name] = o
	sp.names.insert(o.name, o)
}

func (sp *space) cost() int { return spaceCost + len(sp.name) }

// is reports whether this is the map or log with a name.
func (o *object) is(kind update.Kind, name []byte) bool {
	return o.kind == kind && kind != update.Counter && o.name == string(name)
}

func (o *object) cost() int { return objectCost + len(o.name) }

// whyFrozen names a frozen object, and says why it is.
func (o *object) whyFrozen() []byte { return fmt.Appendf(nil, "%q: %s", o.name, o.frozen) }

// isEmpty reports whether nothing is lost without the object.
func (o *object) isEmpty() bool { return o.entries.Len() == 0 && o.frozen == "" && o.store == nil }

// find returns the object for an operation of a kind, or an object of another kind with that name; nil: there is none.
// Readers pass kind zero.
func (sp *space) find(name []byte, kind update.Kind) *object {
	if sp == nil {
		return nil
	}
	if o := sp.objects[string(name)]; o != nil {
		return o
	}
	switch c := sp.objects[""]; {
	case c == nil || kind == update.Counter:
		return c
	case c.frozen != "" && kind != 0: // the daemons may have different entries there
		return nil
	case c.entries.Find(name).Found():
		return c
	}
	return nil
}

// keyIn returns the key that an operation uses in an object of a kind.
func keyIn(kind update.Kind, object, key []byte) []byte {
	if kind == update.Counter {
		return object
	}
	return key
}

// encodeCount returns the value of a counter as bytes. count is the reverse; a counter that does not exist is zero.
func encodeCount(n int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(n)) }

func count(value []byte) int64 {
	if len(value) == 0 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(value))
}

// sizeOf returns the bytes that an entry counts against the limits. An ephemeral entry counts twice, because its client
// lists it.
func (o *object) sizeOf(e *btree.Entry) int {
	n := entryCost + len(e.Key) + len(e.Value)
	if e.Lease != 0 {
		n += leaseCost + len(o.space.name) + len(o.name) + len(e.Key)
	}
	if e.Client != 0 {
		n *= 2
	}
	return n
}
