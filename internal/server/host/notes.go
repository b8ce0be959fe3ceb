// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// noteBurst lines with one text are logged at once. Further ones are logged after pauses, which double from
	// notePause to noteMost, with the number of omitted lines. So a text that repeats for ever does not fill the disk.
	// Each noteCalm without the text reduces its count by one, so rare lines are never omitted.
	noteBurst = 20
	notePause = 10 * time.Second
	noteMost  = time.Hour
	noteCalm  = time.Minute
	// noteFarewell is how long the last lines may take when the host ends.
	noteFarewell = time.Second
	// noteQueue lines wait for a slow log. Further lines are lost and counted: a full pipe must not delay the token.
	noteQueue = 1024
	// levelsAge is how long the loop uses the cached levels of a log before it asks run to check them again.
	levelsAge = time.Second
)

// notes writes log lines away from the loop and the disk. note belongs to the loop's goroutine.
// Any goroutine may call put and Warn.
type notes struct {
	log   *slog.Logger
	stats *Stats
	queue chan slog.Record
	done  chan struct{}
	texts map[string]*noteCount // by text; texts are constants, so there are few

	mu     sync.Mutex // guards closed, and the sends to queue
	closed bool       // a write to disk can outlast the host, and log then

	// The handler of an embedded daemon's log is its program's code, which the loop must not run.
	recheck   chan struct{} // makes run check the levels; nil: the loop asks the handler
	least     atomic.Int64  // lowest level that the handler accepts
	checkedAt time.Duration

	slack time.Duration // see Config.Slack
}

type noteCount struct {
	n          int           // lines written, minus one for each noteCalm without the text
	said       time.Duration // time of the last line with this text, written or not
	written    time.Duration // time of the last written one
	pause      time.Duration // until the next one may be written; zero: none
	suppressed int
}

func newNotes(log *slog.Logger, stats *Stats) *notes {
	return &notes{log: log, stats: stats, texts: make(map[string]*noteCount),
		queue: make(chan slog.Record, noteQueue), done: make(chan struct{})}
}

// run writes lines until close.
func (n *notes) run() {
	defer close(n.done)
	h := n.log.Handler()
	told := uint64(0)
	for {
		r, ok := n.next()
		if !ok {
			return
		}
		if !h.Enabled(context.Background(), r.Level) {
			continue
		}
		// A log that fails has no place to report it.
		_ = h.Handle(context.Background(), r)
		if lost := n.stats.NotesLost.Load(); lost > told && len(n.queue) == 0 {
			n.log.Warn("log lines lost: writing to the log took too long; check its disk, or the program that reads the log", "lines", lost-told)
			told = lost
		}
	}
}

// next waits for a line. ok is false after close.
func (n *notes) next() (r slog.Record, ok bool) {
	for {
		select {
		case r, ok = <-n.queue:
			return r, ok
		case <-n.recheck:
			n.checkLevels()
		}
	}
}

// cacheLevels makes enabled answer without the handler. Call it before run.
func (n *notes) cacheLevels() {
	n.recheck = make(chan struct{}, 1)
	n.checkLevels()
}

// checkLevels asks the handler for its lowest level.
func (n *notes) checkLevels() {
	least := slog.LevelDebug
	for least <= slog.LevelError && !n.log.Enabled(context.Background(), least) {
		least += slog.LevelInfo - slog.LevelDebug
	}
	n.least.Store(int64(least))
}

// close ends run after it has written the queued lines. It does not wait long for a blocked log.
func (n *notes) close() {
	n.mu.Lock()
	n.closed = true
	close(n.queue)
	n.mu.Unlock()
	select {
	case <-n.done:
	case <-time.After(noteFarewell + n.slack):
	}
}

// enabled reports whether the log accepts lines of this level.
func (n *notes) enabled(now time.Duration, level slog.Level) bool {
	if n.recheck == nil {
		return n.log.Enabled(context.Background(), level)
	}
	if now-n.checkedAt >= levelsAge {
		n.checkedAt = now
		select {
		case n.recheck <- struct{}{}:
		default:
		}
	}
	return int64(level) >= n.least.Load()
}

// note logs one line, unless its text was logged too often lately.
func (n *notes) note(now time.Duration, level slog.Level, text string, attrs ...slog.Attr) {
	if !n.enabled(now, level) {
		return
	}
	c := n.texts[text]
	if c == nil {
		c = &noteCount{said: now}
		n.texts[text] = c
	}
	if c.n -= min(c.n, int((now-c.said)/noteCalm)); c.n < noteBurst {
		c.pause = 0
	}
	c.said = now
	if c.pause > 0 && now-c.written < c.pause {
		c.suppressed++
		n.stats.NotesSuppressed.Add(1)
		return
	}
	if c.suppressed > 0 {
		n.put(slog.LevelWarn, "suppressed repeated log lines",
			slog.String("text", text), slog.Int("lines", c.suppressed), slog.Duration("within", now-c.written))
		c.suppressed = 0
	}
	if c.n++; c.n >= noteBurst {
		c.pause = min(max(2*c.pause, notePause), noteMost)
	}
	c.written = now
	n.put(level, text, attrs...)
}

// put queues one line, however often its text was logged. It never waits for the handler.
func (n *notes) put(level slog.Level, text string, attrs ...slog.Attr) {
	r := slog.NewRecord(time.Now(), level, text, 0)
	r.AddAttrs(attrs...)
	n.enqueue(&r)
}

// Warn is put for the history.
func (n *notes) Warn(text string, args ...any) {
	r := slog.NewRecord(time.Now(), slog.LevelWarn, text, 0)
	r.Add(args...)
	n.enqueue(&r)
}

func (n *notes) enqueue(r *slog.Record) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return
	}
	select {
	case n.queue <- *r:
	default:
		n.stats.NotesLost.Add(1)
	}
}
