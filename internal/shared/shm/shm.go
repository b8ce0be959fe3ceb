// SPDX-License-Identifier: Apache-2.0

// Package shm is memory that a daemon shares with programs on its host. There they read, without a system call, the
// end of the daemon's lease and the position of its updates.
//
// The memory has no path. The daemon passes its file descriptor through a Unix socket, to programs that may read
// replicated data. Programs cannot change the memory or its size. A daemon that starts again has a new page.
package shm

import (
	"runtime"
	"sync/atomic"
	"time"
	"unsafe"
)

// Size is the size of a page in bytes.
const Size = 4096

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
}

// Values are the contents of a page at one moment.
type Values struct {
	Until    time.Duration // end of the daemon's lease, on the daemon's clock; zero: there is no lease
	Epoch    uint64        // identity of the data
	Position uint64        // a copy with all updates before this position has every update that any program has seen
}

// Writer is the daemon's side of a page. Only one goroutine may use it.
type Writer struct {
	words *words
	shown Values
}

// NewWriter begins a page. The memory must be mapped, and have Size zeros.
func NewWriter(memory []byte) *Writer {
	w := &Writer{words: wordsOf(memory)}
	w.words.format.Store(format)
	return w
}

func wordsOf(memory []byte) *words { return (*words)(unsafe.Pointer(&memory[:Size][0])) }

// Show replaces the values. Programs see the new ones as soon as Show returns.
func (w *Writer) Show(v Values) {
	if v == w.shown {
		return
	}
	w.shown = v
	turn := w.words.turn.Load()
	w.words.turn.Store(turn + 1)
	w.words.until.Store(int64(v.Until))
	w.words.epoch.Store(v.Epoch)
	w.words.position.Store(v.Position)
	w.words.turn.Store(turn + 2)
}

// Shown returns the values that programs see.
func (w *Writer) Shown() Values { return w.shown }

// Reader returns a reader in the same process, for tests.
func (w *Writer) Reader() *Reader { return &Reader{w.words} }

// Reader is a program's side of a page. [Open] returns it. All methods may be called concurrently.
type Reader struct{ words *words }

// Read returns the values. ok is false while the daemon changes them.
func (r *Reader) Read() (v Values, ok bool) {
	turn := r.words.turn.Load()
	v = Values{time.Duration(r.words.until.Load()), r.words.epoch.Load(), r.words.position.Load()}
	ok = turn%2 == 0 && turn == r.words.turn.Load()
	runtime.KeepAlive(r) // its cleanup unmaps the memory
	return v, ok
}
