// SPDX-License-Identifier: Apache-2.0

package data

import (
	"bytes"
	"iter"
	"time"

	"evensong/internal/proto/binfmt"
	"evensong/internal/proto/btree"
	"evensong/internal/proto/update"
)

// A step of an exact import is an operation of a daemon's own client, with these arguments. Numbers are uvarint, and
// bytes follow their length.
//
//	step    do 1 · id · batches · size · growth · revision · machines 1 · entries, up to the end
//	entry   kind 1 · object, empty if it is the same as before · key · value · time to live · lease ·
//	        granted time · create · mod · puts. Times are milliseconds

// ExactVerb is the kind of an ExactStep.
type ExactVerb uint8

// The verbs, with the fields of ExactStep that they use.
const (
	// ExactCheck changes nothing, and has the outcome that ExactBegin would have: Size, Growth, Revision, Machines.
	ExactCheck ExactVerb = iota + 1
	// ExactBegin reserves the room. It cancels an unfinished import of the space: ID, Size, Revision, Machines.
	ExactBegin
	// ExactAdd adds the next batch: ID, Batches, Entries.
	ExactAdd
	// ExactCommit replaces the space: ID, Batches.
	ExactCommit
	// ExactCancel frees the room: ID; zero: any import of the space.
	ExactCancel
)

// maxExactSize bounds the sizes in a step, far below an overflow.
const maxExactSize = 1 << 50

// An ExactStep is one update of an exact import: see exact.go.
type ExactStep struct {
	Do       ExactVerb
	ID       uint64 // a random number of the importer
	Batches  int    // that the importer has added before
	Size     int64  // of all entries: see ExactSize
	Growth   int64  // of the data before this import begins; it can be negative
	Revision int64  // least revision of the store afterwards; zero: the import does not start the store
	Machines bool   // the import replaces the state machines, too
	Entries  []byte // see AppendExactEntry
}

// An ExactEntry is an entry of a map or a log, a counter, or a granted lease. Leases come first, by unsigned ID. The
// others ascend by object and key.
//
// A counter has no key, and its value has 8 bytes. A log's entry without a key is an operation. It gets the position of
// its batch as key and version, so a batch has at most one for each log. A lease has Lease, Granted, and as TTL the
// time left.
type ExactEntry struct {
	Kind    update.Kind // zero: a lease
	Object  string
	Granted time.Duration
	StoredKey
}

// Append appends the arguments of the step.
func (x *ExactStep) Append(b []byte) []byte {
	b = appendInts(append(b, byte(x.Do)), int64(x.ID), int64(x.Batches), x.Size, x.Growth, x.Revision)
	return append(append(b, flags(x.Machines)), x.Entries...)
}

// ParseExactStep reads the arguments of a step, except for its entries. The result refers to b.
func ParseExactStep(b []byte) (x ExactStep, ok bool) {
	r := storeReader{Reader: binfmt.Reader{Rest: b}}
	x.Do = ExactVerb(r.Byte())
	x.ID = r.Uvarint()
	x.Batches = int(r.between(0, 1<<30))
	x.Size = r.between(0, maxExactSize)
	x.Growth = r.between(-maxExactSize, maxExactSize)
	x.Revision = r.between(0, MaxLift)
	x.Machines = r.Byte() != 0
	x.Entries = r.Rest
	r.demand(x.Do >= ExactCheck && x.Do <= ExactCancel)
	r.demand((x.Do == ExactAdd) == (len(x.Entries) > 0))
	return x, !r.Short && len(b) <= MaxLargeUpdate
}

// needsRoom reports whether full disks refuse the step.
func (x *ExactStep) needsRoom() bool {
	return x.Do == ExactCheck || x.Do == ExactBegin || x.Do == ExactAdd
}

func (r *storeReader) between(low, high int64) int64 {
	n := r.int()
	r.demand(low <= n && n <= high)
	return n
}

// AppendExactEntry appends an entry to a batch. previous is the object of the batch's last entry.
func AppendExactEntry(b []byte, e *ExactEntry, previous string) []byte {
	object := e.Object
	if object == previous {
		object = ""
	}
	b = appendBytes(append(b, byte(e.Kind)), []byte(object), e.Key, e.Value)
	return appendInts(b, e.TTL.Milliseconds(), e.Lease, e.Granted.Milliseconds(), e.Create, e.Mod, e.Version)
}

// batch has the entries of one ExactAdd. They never change.
type batch struct {
	at      uint64 // version of that update
	entries []byte
}

// all yields the entries, with the keys of operations. After a malformed one it yields nil, and ends. An entry is valid
// until the next one, but its key and value stay.
func (b batch) all() iter.Seq[*ExactEntry] {
	return func(yield func(*ExactEntry) bool) {
		r := storeReader{Reader: binfmt.Reader{Rest: b.entries}}
		var e ExactEntry
		for len(r.Rest) > 0 {
			r.exactEntry(&e)
			if r.Short {
				yield(nil)
				return
			}
			if e.Kind == update.Log && len(e.Key) == 0 {
				e.Key = update.AppendPositionKey(nil, b.at)
			}
			if !yield(&e) {
				return
			}
		}
	}
}

// exactEntry reads an entry into the previous one.
func (r *storeReader) exactEntry(e *ExactEntry) {
	e.Kind = update.Kind(r.Byte())
	object := r.bytes()
	if len(object) > 0 {
		r.demand(len(object) <= update.MaxName && update.IsName(object))
		e.Object = string(object)
	}
	e.Key = r.bytes()
	e.Value = r.bytes()
	e.TTL = r.millis()
	e.Lease = r.int()
	e.Granted = r.millis()
	e.Create = r.int()
	e.Mod = r.int()
	e.Version = r.int()
	r.demand((e.Kind == 0) == (e.Object == ""))
}

// hasNumbers reports whether the entry has revisions of the store.
func (e *ExactEntry) hasNumbers() bool { return e.Create|e.Mod|e.Version != 0 }

// tally adds up the entries of an exact import, and checks their order.
type tally struct {
	size     int64
	counters bool            // the entries include a counter
	leases   []btree.LeaseID // sorted
	kind     update.Kind     // of the last entry
	object   string
	key      []byte

	machineSize int64 // the part of size that belongs to logs
}

// ExactSize returns the size of a space with these entries, as the limits count it.
func ExactSize(space string, entries iter.Seq[ExactEntry]) int64 {
	size, _ := ExactSizes(space, entries)
	return size
}

// ExactSizes is like ExactSize, and also returns the size without state machines.
func ExactSizes(space string, entries iter.Seq[ExactEntry]) (size, withoutMachines int64) {
	var t tally
	for e := range entries {
		t.add(space, &e)
	}
	return t.size, t.size - t.machineSize
}

// Size returns the bytes that the entry adds to an object that exists.
func (e *ExactEntry) Size(space string) int64 {
	t := tally{size: 1, object: e.Object, counters: true}
	t.add(space, e)
	return t.size - 1
}

// follows reports whether an entry is in order.
func (t *tally) follows(e *ExactEntry) bool {
	switch {
	case e.Object != t.object:
		return e.Object > t.object
	case e.Kind != t.kind:
		return false
	case e.Kind == 0:
		return len(t.leases) == 0 || btree.LeaseID(e.Lease) > t.leases[len(t.leases)-1]
	}
	return bytes.Compare(e.Key, t.key) > 0
}

// add counts an entry as sizeOf and the costs of names do.
func (t *tally) add(space string, e *ExactEntry) {
	size := entryCost + len(e.Key) + len(e.Value)
	switch {
	case e.Kind == 0:
		size = leaseCost
		t.leases = append(t.leases, btree.LeaseID(e.Lease))
	case e.Kind == update.Counter:
		size += len(e.Object)
		if !t.counters {
			size += objectCost
		}
		t.counters = true
	case e.Kind == update.Log && len(e.Key) == 0:
		size += update.PositionDigits
	case e.TTL > 0 || e.Lease != 0:
		size += leaseCost + len(space) + len(e.Object) + len(e.Key)
	}
	if e.Kind > update.Counter && e.Object != t.object {
		size += objectCost + len(e.Object)
	}
	if e.Kind == update.Log {
		t.machineSize += int64(size)
	}
	if t.size == 0 {
		size += spaceCost + len(space)
	}
	t.size += int64(size)
	t.kind = e.Kind
	t.object = e.Object
	t.key = e.Key
}
