// SPDX-License-Identifier: Apache-2.0

// Package shm is memory that a daemon shares with programs on its host. There they read, without a system call, the
// end of the daemon's lease and the positions of its updates. Package slots explains the floor and the slots.
//
// The memory has no path. The daemon passes its file descriptor through a Unix socket, to programs that may read
// replicated data. Programs cannot change the memory or its size. A daemon that starts again has a new page.
package shm

import (
	"runtime"
	"sync/atomic"
	"time"
	"unsafe"

	"evensong/internal/proto/slots"
)

const (
	// headSize is the size of the part before the slots, in bytes.
	headSize = 4096
	// Size is the size of a page in bytes.
	Size = headSize + 8*slots.Count
)

// format is the version of the layout. Programs ignore a page with another version.
const format = 1

// words are the contents, guarded by a sequence lock: turn is odd while the daemon changes the other words. If the
// daemon ends at that moment, turn stays odd, and programs ignore the page.
type words struct {
	format   atomic.Uint64
	turn     atomic.Uint64
	until    atomic.Int64
	epoch    atomic.Uint64
	position atomic.Uint64
	floor    atomic.Uint64
}

// table has the slots. They change outside the sequence lock, because a higher position only makes a reader wait.
type table [slots.Count]atomic.Uint64

// Values are the contents of a page at one moment.
type Values struct {
	Until    time.Duration // end of the daemon's lease, on the daemon's clock; zero: there is no lease
	Epoch    uint64        // identity of the data
	Position uint64        // a copy with all updates before this position has every update that any program has seen
}

// Writer is the daemon's side of a page. Only one goroutine may use it.
type Writer struct {
	words *words
	table *table
	shown Values
	floor uint64
	epoch uint64 // of the positions in table
}

// NewWriter begins a page. The memory must have Size zeros.
func NewWriter(memory []byte) *Writer {
	w := &Writer{words: wordsOf(memory), table: tableOf(memory)}
	w.words.format.Store(format)
	return w
}

func wordsOf(memory []byte) *words { return (*words)(unsafe.Pointer(&memory[:headSize][0])) }
func tableOf(memory []byte) *table { return (*table)(unsafe.Pointer(&memory[:Size][headSize])) }

// Show replaces the values, and changes slots. Programs see all of that as soon as Show returns.
func (w *Writer) Show(v Values, fx slots.Effects) {
	if fx.Floor != 0 && v.Epoch != w.epoch { // the positions of other data could stay ahead forever
		w.epoch = v.Epoch
		w.showHead(Values{}, 0)
		for i := range w.table {
			w.table[i].Store(0)
		}
	}
	for _, m := range fx.Marks {
		w.table[m.Slot].Store(m.Position)
	}
	if v != w.shown || fx.Floor != w.floor {
		w.showHead(v, fx.Floor)
	}
}

func (w *Writer) showHead(v Values, floor uint64) {
	turn := w.words.turn.Load()
	w.words.turn.Store(turn + 1)
	w.words.until.Store(int64(v.Until))
	w.words.epoch.Store(v.Epoch)
	w.words.position.Store(v.Position)
	w.words.floor.Store(floor)
	w.words.turn.Store(turn + 2)
	w.shown = v
	w.floor = floor
}

// Shown returns the values that programs see.
func (w *Writer) Shown() Values { return w.shown }

// Reader returns a reader in the same process.
func (w *Writer) Reader() *Reader { return &Reader{w.words, w.table, w} }

// Reader is a program's side of a page. [Open] returns it. All methods may be called concurrently.
type Reader struct {
	words *words
	table *table
	owner *Writer // keeps the memory of a writer in this process mapped; may be nil
}

// Read returns the values. ok is false while the daemon changes them.
func (r *Reader) Read() (v Values, ok bool) {
	turn := r.words.turn.Load()
	v = r.values()
	return v, r.isUnchanged(turn)
}

// ReadSlots is Read with the position that one read needs.
func (r *Reader) ReadSlots(p slots.Pair) (v Values, ok bool) {
	turn := r.words.turn.Load()
	v = r.values()
	if floor := r.words.floor.Load(); floor != 0 {
		v.Position = min(v.Position, max(floor, r.table[p[0]].Load(), r.table[p[1]].Load()))
	}
	return v, r.isUnchanged(turn)
}

func (r *Reader) values() Values {
	return Values{time.Duration(r.words.until.Load()), r.words.epoch.Load(), r.words.position.Load()}
}

// isUnchanged reports whether the head has been complete and the same since the reader loaded turn.
func (r *Reader) isUnchanged(turn uint64) bool {
	ok := turn%2 == 0 && turn == r.words.turn.Load()
	runtime.KeepAlive(r) // its cleanup unmaps the memory
	return ok
}
