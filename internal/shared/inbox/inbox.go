// SPDX-License-Identifier: Apache-2.0

// Package inbox is the queue of events between a session's goroutine, which adds them, and the program, which receives
// them. Packages client and vsync use it.
package inbox

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"sync"
)

// Item is an event with its size in the queue.
type Item[E any] struct {
	Event E
	Bytes int
}

// An Inbox holds events until the program receives them. All methods may be called concurrently.
type Inbox[E any] struct {
	limit int
	wrap  func(error) error
	taken func(E)
	// ready wakes one Next. If there is more, that Next wakes another one.
	ready chan struct{}
	// space wakes Wait when bytes fell below limit, or when the inbox was closed.
	space chan struct{}

	mu     sync.Mutex
	items  []Item[E] // items[head:] wait to be received
	head   int
	bytes  int
	err    error // what Next returns after the last event. Set once, except that Close replaces it
	closed bool  // events are dropped
}

// Init sets the limit in bytes, at least 1. wrap converts the error of a context. taken may be nil. It gets each event
// that the program receives, in order, before the program does. It must not call the inbox.
func (in *Inbox[E]) Init(limit int, wrap func(error) error, taken func(E)) {
	in.limit, in.wrap, in.taken = limit, wrap, taken
	in.ready, in.space = make(chan struct{}, 1), make(chan struct{}, 1)
}

// Next waits for the next event. If one is ready, Next returns it even if ctx has ended. After the last event it
// returns the error of End or Close.
func (in *Inbox[E]) Next(ctx context.Context) (E, error) {
	for {
		ev, ok, err := in.Poll()
		if ok || err != nil {
			return ev, err
		}
		select {
		case <-in.ready:
		case <-ctx.Done():
			return ev, in.wrap(ctx.Err())
		}
	}
}

// Poll returns the next event if one is ready. After the last event it returns the error of End or Close.
func (in *Inbox[E]) Poll() (ev E, ok bool, err error) {
	in.mu.Lock()
	if in.head == len(in.items) {
		err = in.err
		in.mu.Unlock()
		if err != nil {
			Wake(in.ready)
		}
		return ev, false, err
	}
	it := in.items[in.head]
	in.items[in.head] = Item[E]{} // the queue must not keep the event in memory
	in.head++
	if in.bytes >= in.limit && in.bytes-it.Bytes < in.limit {
		Wake(in.space)
	}
	in.bytes -= it.Bytes
	if in.taken != nil {
		in.taken(it.Event)
	}
	more := in.head < len(in.items) || in.err != nil
	in.mu.Unlock()
	if more {
		Wake(in.ready)
	}
	return it.Event, true, nil
}

// Put adds events, without regard to the limit. It does not keep the slice. It reports whether the queue is full. Then
// call Wait before reading more from the daemon.
func (in *Inbox[E]) Put(batch ...Item[E]) (full bool) {
	if len(batch) == 0 {
		return false
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.closed {
		return false
	}
	if in.head == len(in.items) {
		in.items, in.head = in.items[:0], 0
	} else if in.head > len(in.items)/2 {
		// Moves each event at most once per halving, so its cost is constant per event.
		n := copy(in.items, in.items[in.head:])
		clear(in.items[n:])
		in.items, in.head = in.items[:n], 0
	}
	for _, it := range batch {
		in.bytes += it.Bytes
	}
	in.items = append(in.items, batch...)
	Wake(in.ready)
	return in.bytes >= in.limit
}

// Wait returns when the queue is below its limit or closed. One goroutine may call it.
func (in *Inbox[E]) Wait() {
	for in.Full() {
		<-in.space
	}
}

// Full reports whether the queue has reached its limit.
func (in *Inbox[E]) Full() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.bytes >= in.limit && !in.closed
}

// Len returns the number of events that Next can return without waiting.
func (in *Inbox[E]) Len() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return len(in.items) - in.head
}

// End sets the error that Next returns after the last event. The first error stays.
func (in *Inbox[E]) End(err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.err = cmp.Or(in.err, err)
	Wake(in.ready)
}

// Close drops all events, also later ones. From then on Next returns err.
func (in *Inbox[E]) Close(err error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.err, in.closed = err, true
	in.items, in.head, in.bytes = nil, 0, 0
	Wake(in.space)
	Wake(in.ready)
}

// Unclosed calls f unless Close has been called. A concurrent Close waits for f.
func (in *Inbox[E]) Unclosed(f func()) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.closed {
		f()
	}
}

// Wake sends to a channel with capacity for one value, unless a value waits there already.
func Wake(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Loop returns an iterator over the events of next. It ends without an error if the error of next matches closed.
func Loop[E any](ctx context.Context, next func(context.Context) (E, error), wrap func(error) error, closed error) iter.Seq2[E, error] {
	return func(yield func(E, error) bool) {
		for {
			// next returns waiting events even after the end of ctx. In a busy group that would keep the loop running.
			var ev E
			err := ctx.Err()
			if err != nil {
				err = wrap(err)
			} else {
				ev, err = next(ctx)
			}
			if errors.Is(err, closed) || !yield(ev, err) || err != nil {
				return
			}
		}
	}
}
