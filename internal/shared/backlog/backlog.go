// SPDX-License-Identifier: Apache-2.0

// Package backlog queues the operations that a program's store has not applied. The queue overflows into files, so a
// transfer or a slow store can last longer than the daemons keep an operation. The files never outlive the program's
// run, because the daemons' log is the durable copy.
package backlog

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"evensong/internal/proto/disklog"
)

const (
	// maxOperations and maxBatchBytes close the batch for one transaction of the store.
	maxOperations = 1024
	maxBatchBytes = 4 << 20
	// memoryBytes of steps stay in memory. Later ones go to a file.
	memoryBytes = 8 << 20
	// MaxBytes bounds the steps in files. Beyond it, Push returns ErrFull.
	MaxBytes = 16 << 30
)

// ErrFull means that the backlog has reached MaxBytes.
var ErrFull = errors.New("the backlog is full")

// A Step is an entry of the log, with the point before it. A step without an entry stands for the head of the log.
type Step struct {
	disklog.Point
	Entry      []byte
	Operations int    // in the entry
	Updates    uint64 // how many updates the program had received when this was the head
	Term       uint64 // of the log when the program received the step
}

func (s *Step) size() int { return headerBytes + len(s.Entry) }

// A Backlog is a queue of steps, for one goroutine that pushes and one that takes. The oldest steps are in memory, the
// next ones in the file older, and the newest in the file newer. Two files let a store that always lags free the disk.
type Backlog struct {
	ready       chan struct{} // has an element if steps may wait
	memoryBytes int
	maxBytes    int64

	mu           sync.Mutex
	steps        []Step
	bytes        int
	older, newer *spool
}

// New returns an empty backlog with its files in a directory. Call Close when both goroutines have ended.
func New(dir string) (*Backlog, error) {
	b := &Backlog{ready: make(chan struct{}, 1), memoryBytes: memoryBytes, maxBytes: MaxBytes}
	removeLeftovers(dir)
	var err error
	b.older, err = newSpool(dir)
	if err != nil {
		return nil, err
	}
	b.newer, err = newSpool(dir)
	if err != nil {
		b.older.close()
		return nil, err
	}
	return b, nil
}

// Close removes the files.
func (b *Backlog) Close() {
	b.older.close()
	b.newer.close()
}

// Push appends steps. It keeps their entries, but not the slice.
func (b *Backlog) Push(steps []Step) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case b.ready <- struct{}{}: // Take sees the steps once it has the lock
	default:
	}
	spooled := b.older.unread() + b.newer.unread()
	for ; len(steps) > 0 && spooled == 0 && b.bytes < b.memoryBytes; steps = steps[1:] {
		b.keep(steps[0])
	}
	if len(steps) == 0 {
		return nil
	}
	if spooled >= b.maxBytes {
		return ErrFull
	}
	err := b.newer.write(steps)
	if err != nil {
		return fmt.Errorf("write the backlog: %w", err)
	}
	return nil
}

func (b *Backlog) keep(s Step) {
	b.steps = append(b.steps, s)
	b.bytes += s.size()
}

// Take waits for the steps of one transaction, and appends them to a slice. It returns none once ended is closed.
func (b *Backlog) Take(steps []Step, ended <-chan struct{}) ([]Step, error) {
	for {
		more, err := b.take(steps)
		if len(more) > len(steps) || err != nil {
			return more, err
		}
		select {
		case <-b.ready:
		case <-ended:
			return steps, nil
		}
	}
}

func (b *Backlog) take(steps []Step) ([]Step, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.steps) == 0 {
		if b.older.unread() == 0 {
			b.older, b.newer = b.newer, b.older
		}
		err := b.older.read(maxBatchBytes, b.keep)
		if err != nil {
			return steps, fmt.Errorf("read the backlog: %w", err)
		}
	}
	var n, operations, bytes int
	for ; n < len(b.steps) && operations < maxOperations && bytes < maxBatchBytes; n++ {
		operations += b.steps[n].Operations
		bytes += b.steps[n].size()
	}
	steps = append(steps, b.steps[:n]...)
	b.bytes -= bytes
	if n == len(b.steps) { // the usual case, in which the queue keeps its memory
		b.steps = slices.Delete(b.steps, 0, n)
	} else {
		clear(b.steps[:n])
		b.steps = b.steps[n:]
	}
	return steps, nil
}
