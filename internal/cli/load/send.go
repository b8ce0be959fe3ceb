// SPDX-License-Identifier: Apache-2.0

package load

import (
	"context"
	"encoding/binary"
	"sync/atomic"
	"time"

	"evensong/internal/cli/latency"
)

// A Window keeps one sender at most a number of messages ahead of the slowest receiver.
type Window struct {
	size, batch uint64
	wake        atomic.Uint64 // a receiver with this number of messages wakes the sender; zero: no receiver does
	step        chan struct{}
}

// NewWindow returns a window of size messages. A full window wakes its sender when it has room for batch messages.
func NewWindow(size, batch int) *Window {
	return &Window{size: uint64(size), batch: uint64(max(batch, 1)), step: make(chan struct{}, 1)}
}

// Send calls send with the numbers 1, 2 and so on, until it returns an error or ctx ends. slowest returns the number of
// messages that all receivers have. The end of ctx is no error, because the receiver reports it.
func (w *Window) Send(ctx context.Context, slowest func() uint64, send func(n uint64) error) error {
	for n := uint64(1); ; n++ {
		for n > w.size && slowest() < n-w.size {
			w.wake.Store(n - w.size + w.batch - 1)
			if slowest() < n-w.size { // a receiver may have missed the new value of wake
				select {
				case <-w.step:
				case <-ctx.Done():
					return nil
				}
			}
			w.wake.Store(0)
		}
		if err := send(n); err != nil {
			return outcome(err)
		}
	}
}

// Arrived tells the sender that a receiver has n messages. Receivers call it after slowest includes these messages.
func (w *Window) Arrived(n uint64) {
	if wake := w.wake.Load(); wake > 0 && n >= wake {
		select {
		case w.step <- struct{}{}:
		default:
		}
	}
}

// Schedule calls send at a rate, from the time first on. A late call does not delay later ones. It ends when send
// returns an error, or when ended returns true for the time of the next call.
func Schedule(ended func(due time.Time) bool, first time.Time, perSecond float64, send func(due time.Time) error) error {
	for k, due := 0.0, first; !ended(due); due = first.Add(Offset(k, perSecond)) {
		if left := time.Until(due); left > 0 {
			latency.Nap(min(left, 10*time.Millisecond)) // then check the end again
			continue
		}
		if err := send(due); err != nil {
			return outcome(err)
		}
		k++
	}
	return nil
}

// Offset is the time from the first message of a schedule to message k. Its limit keeps sums from overflowing.
func Offset(k, perSecond float64) time.Duration { return time.Duration(min(k*1e9/perSecond, 9e17)) }

// HeaderBytes is the size of a Header in a message.
const HeaderBytes = 24

// Header begins a measured message, with its fields in this order and in little endian.
type Header struct {
	Sender, Phase uint32
	Number        uint64        // from 1
	When          time.Duration // when the message was sent or due, since the start of its sender
}

// Put writes the header to the beginning of a message.
func (h Header) Put(data []byte) {
	le := binary.LittleEndian
	le.PutUint32(data, h.Sender)
	le.PutUint32(data[4:], h.Phase)
	le.PutUint64(data[8:], h.Number)
	le.PutUint64(data[16:], uint64(h.When))
}

// ReadHeader returns the header of a message of at least HeaderBytes.
func ReadHeader(data []byte) Header {
	le := binary.LittleEndian
	return Header{le.Uint32(data), le.Uint32(data[4:]), le.Uint64(data[8:]), time.Duration(le.Uint64(data[16:]))}
}
