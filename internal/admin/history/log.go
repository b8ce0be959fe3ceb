// SPDX-License-Identifier: Apache-2.0

package history

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// queueEvents wait for a slow disk. Further ones are lost, and counted.
	queueEvents = 1024
	// farewell is how long the end of a daemon waits for its last events.
	farewell = time.Second
)

// Log keeps the events of one daemon. Its methods may be called concurrently. A nil Log keeps nothing.
type Log struct {
	daemon string
	queue  chan *Event
	lost   atomic.Int64
	stop   chan struct{} // the daemon ends
	done   chan struct{} // the last event is written
	once   sync.Once
	disk   *disk // nil: memory only; belongs to run

	mu      sync.Mutex
	shelves [2]shelf // of the daemon; of groups and clients, which can be many
	last    uint64   // ID of the newest event
	news    chan struct{}
}

// A Logger takes the warnings about the file. While Warn runs, no event is stored.
type Logger interface {
	Warn(text string, args ...any)
}

// Open returns the log of a daemon, with the events that the file at path has. An empty path means memory only. The log
// takes events at once, and stores them once Run is called.
func Open(daemon, path string, log Logger) *Log {
	l := &Log{daemon: daemon, queue: make(chan *Event, queueEvents), stop: make(chan struct{}), done: make(chan struct{}), news: make(chan struct{})}
	if path != "" {
		l.disk = &disk{path: path, log: log}
		l.disk.read(l.keep)
	}
	return l
}

// Unclean reports whether the daemon's last run ended without a shutdown, as far as the log knows before the daemon's
// start is added.
func (l *Log) Unclean() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range slices.Backward(l.shelves[0].entries) {
		switch kindOf(e.json) {
		case Start:
			return true
		case Stop:
			return false
		}
	}
	return false
}

// Add takes an event, which the caller must not change any more. It never waits.
func (l *Log) Add(e *Event) {
	if l == nil {
		return
	}
	if e.Time.IsZero() {
		e.Time = time.Now()
	}
	select {
	case l.queue <- e:
	default:
		l.lost.Add(1)
	}
}

// Run stores events until Close.
func (l *Log) Run() {
	defer close(l.done)
	for {
		select {
		case e := <-l.queue:
			l.store(e)
		case <-l.stop:
			for len(l.queue) > 0 {
				l.store(<-l.queue)
			}
			l.disk.close()
			return
		}
	}
}

// store keeps e and all events that wait after it, with one write to the disk.
func (l *Log) store(e *Event) {
	var lines []byte
	put := func(e *Event) {
		l.mu.Lock()
		defer l.mu.Unlock()
		e.ID = max(l.last+1, uint64(max(e.Time.UnixMicro(), 0)))
		e.Time = e.Time.UTC().Truncate(time.Microsecond)
		b, err := json.Marshal(e)
		if err != nil {
			panic("history: an event that is no JSON: " + err.Error()) // our types only
		}
		if l.keep(e.ID, b); l.disk != nil {
			lines = appendLine(lines, b)
		}
	}
	for put(e); len(l.queue) > 0 && len(lines) < shelfBytes; {
		put(<-l.queue)
	}
	if n := l.lost.Swap(0); n > 0 {
		put(&Event{Time: time.Now(), Kind: Omitted, Size: int(n), Text: fmt.Sprintf("%d events were not recorded, because the disk was too slow", n)})
	}
	l.tell()
	l.disk.write(lines, l.all)
}

// tell wakes the readers that wait for events.
func (l *Log) tell() {
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.news)
	l.news = make(chan struct{})
}

// keep puts an event on its shelf. Once Open has returned, the caller must hold l.mu.
func (l *Log) keep(id uint64, b []byte) {
	if id <= l.last {
		return // a manually edited file
	}
	shelf := &l.shelves[0]
	switch kindOf(b) {
	case Group, Client, Omitted: // they can come by the thousand, and must not push out the others
		shelf = &l.shelves[1]
	}
	shelf.add(entry{id, b})
	l.last = id
}

// all is everything in the log, oldest first, as lines for the file.
func (l *Log) all() (lines []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	oldest(l.shelves[0].entries, l.shelves[1].entries, func(e entry) bool {
		lines = appendLine(lines, e.json)
		return true
	})
	return lines
}

// Last returns the ID of the newest event, or zero.
func (l *Log) Last() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

// Done is closed when the daemon ends and has no further events.
func (l *Log) Done() <-chan struct{} {
	if l == nil {
		return nil
	}
	return l.done
}

// Close stores the last events and ends Run, which must have been called. It waits a second at most.
func (l *Log) Close() {
	l.once.Do(func() { close(l.stop) })
	select {
	case <-l.done:
	case <-time.After(farewell):
	}
}
