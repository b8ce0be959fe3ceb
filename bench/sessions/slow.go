// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"evensong/bench/run"
	"evensong/internal/cli/load"
	"evensong/internal/proto/frame"
)

// leastBytes is the size of a message's number.
const leastBytes = 8

// warmTime is the time before a run counts.
const warmTime = 500 * time.Millisecond

// slow measures what one reader that stops costs the others.
func (b *bench) slow(ctx context.Context) error {
	var rates, cpu [2][]float64 // undisturbed, disturbed
	var cuts []float64
	length := b.load // of an undisturbed run: as long as the last disturbed one, because rates change during a run
	for i, k := range run.Turns(b.pairs, 2) {
		b.Say("slow: pair %d of %d, %s", i+1, b.pairs, [...]string{"undisturbed", "with a reader that stops"}[k])
		f, err := b.slowRun(ctx, k == 1, length)
		if err != nil {
			return err
		}
		rates[k], cpu[k] = append(rates[k], f.rate), append(cpu[k], f.cpu)
		if k == 1 {
			cuts = append(cuts, f.took.Seconds())
			length = f.took
		}
	}
	b.r.Add(fmt.Sprintf("messages to each of %d readers, undisturbed", b.readers), "per second", "", rates[0]...)
	b.r.Add("the others' rate beside a reader that stops, of the undisturbed", "%", ">95",
		percent(rates[1], rates[0])...)
	b.r.Add("... the daemon's CPU time for each message to one of them, of the undisturbed", "%", "",
		percent(cpu[1], cpu[0])...)
	b.r.Add("until the daemon closed the slow session, or the run ended", "s", "", cuts...)
	return nil
}

// crowd is the readers of one run. The last one may stop reading.
type crowd struct {
	readers []reader
	joined  atomic.Int64 // members of the group, once all have joined
	cut     chan struct{}
	window  *load.Window
}

// reader counts the messages that a client has received.
type reader struct {
	*client
	got atomic.Int64
}

// prepare makes client c reader i.
func (w *crowd) prepare(i int, c *client) {
	r, all := &w.readers[i], int64(len(w.readers))
	r.client = c
	next, batch := int64(0), int64(0)
	c.on = func(h *frame.Header, body []byte) {
		switch h.Type.Kind() {
		case frame.KindRegular:
			if n := int64(binary.LittleEndian.Uint64(body[frame.NameSize:])); n != next {
				c.deaf.Store(true)
				c.err = fmt.Errorf("message %d, want %d", n, next)
			}
			next++
			batch++
		case frame.KindView:
			if i > 0 {
				return
			}
			if int64(h.NumGroups) == all {
				w.joined.Store(all)
			} else if w.joined.Load() == all {
				select {
				case w.cut <- struct{}{}:
				default:
				}
			}
		}
	}
	c.batch = func() {
		w.window.Arrived(uint64(r.got.Add(batch)))
		batch = 0
	}
}

// slowest is the number of messages that all readers have which still read.
func (w *crowd) slowest() int64 {
	least := int64(math.MaxInt64)
	for i := range w.readers {
		if !w.readers[i].deaf.Load() {
			least = min(least, w.readers[i].got.Load())
		}
	}
	return least
}

// others are the messages of all readers except the last.
func (w *crowd) others() (sum int64) {
	for i := range w.readers[:len(w.readers)-1] {
		sum += w.readers[i].got.Load()
	}
	return sum
}

// slowFigures describe the readers except the last.
type slowFigures struct {
	rate float64 // messages per second to each
	cpu  float64 // seconds of the daemon for each message to one of them
	took time.Duration
}

// slowRun is one run. It ends after the time length. A disturbed run ends when the daemon closes the slow session, or
// after the longest time.
func (b *bench) slowRun(ctx context.Context, disturb bool, length time.Duration) (f slowFigures, err error) {
	d, err := b.startDaemon(ctx)
	if err != nil {
		return f, err
	}
	defer d.Stop()
	const group = "readers"
	w := &crowd{readers: make([]reader, b.readers), cut: make(chan struct{}, 1), window: load.NewWindow(b.window, 1)}
	all, err := dialAll(ctx, d, b.readers, true, 256<<10, w.prepare)
	if err != nil {
		return f, err
	}
	defer hangUp(all)
	for _, c := range all {
		if err := c.join(group); err != nil {
			return f, err
		}
	}
	if err := await(ctx, "readers that have joined", &w.joined, int64(b.readers)); err != nil {
		return f, err
	}
	sender, err := dial(d, "sender", false)
	if err != nil {
		return f, err
	}
	defer sender.conn.Close()
	sender.start(512)
	stop := run.Background(ctx, func(ctx context.Context) error { return w.send(ctx, sender, group, b.bytes, b.window) })
	defer func() { err = errors.Join(err, stop()) }()
	if err := run.Pause(ctx, warmTime); err != nil {
		return f, err
	}
	from, start, used := w.others(), time.Now(), run.CPU([]*run.Daemon{d.Daemon})
	if disturb {
		length = b.load
		w.readers[b.readers-1].deaf.Store(true)
		w.window.Arrived(math.MaxUint64) // the sender may wait for this reader
	}
	select {
	case <-w.cut:
	case <-time.After(length):
	case <-ctx.Done():
		return f, ctx.Err()
	}
	f.took = time.Since(start)
	got := float64(w.others() - from)
	f.rate = got / float64(b.readers-1) / f.took.Seconds()
	f.cpu = (run.CPU([]*run.Daemon{d.Daemon}) - used).Seconds() / got
	for i := range w.readers[:b.readers-1] {
		if err := w.readers[i].ended(); err != nil {
			return f, err
		}
	}
	return f, nil
}

// send sends numbered messages, as fast as the readers and the daemon accept them.
func (w *crowd) send(ctx context.Context, c *client, group string, bytes, window int) error {
	const together = 32 << 10 // bytes per write
	var sent, least uint64
	var buf []byte
	data := make([]byte, bytes)
	isFull := func() bool { return sent >= least+uint64(window) }
	slowest := func() uint64 {
		if isFull() { // asking all readers for each message would slow the sender
			least = uint64(w.slowest())
		}
		return least
	}
	return w.window.Send(ctx, slowest, func(n uint64) (err error) {
		if ctx.Err() != nil {
			return load.ErrDone
		}
		binary.LittleEndian.PutUint64(data, sent)
		sent, buf = n, append(buf, multicast(c, group, data)...)
		if isFull() || len(buf) >= together {
			buf, err = buf[:0], c.write(buf)
		}
		return err
	})
}
