// SPDX-License-Identifier: Apache-2.0

// Package logging writes a daemon's log as configured: the file, the lowest level, the types of events, and the format
// of the time. All of it can change while the daemon runs. The daemon can also reopen the file after it was moved.
//
// A line is a log/slog record: a constant text, followed by facts, and the type of event (attribute "event"), which is
// one of Spread's types. Without a time format, lines are JSON, or text on a terminal. With one they are text after the
// time, as operators of Spread know it.
//
// A log that blocks does not block the daemon (outlet).
package logging

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/itchyny/timefmt-go"
	"golang.org/x/term"

	"evensong/internal/server/config"
	"evensong/internal/shared/termsafe"
)

// builtinFormat is the time format if the configuration requests times without a format.
const builtinFormat = "%m/%d/%y %H:%M:%S"

// Log is a log that can be reconfigured. Its methods may be called concurrently.
type Log struct {
	host   string
	stderr *outlet
	lost   atomic.Uint64

	mu    sync.Mutex
	cfg   config.Log
	path  string   // of file; empty: standard error
	file  *os.File // nil: standard error
	out   *outlet  // to file, or stderr
	inner slog.Handler
	level slog.LevelVar
	start bool    // the daemon starts: warnings of all types are written
	stamp stamper // between inner and the file, if there is a time format
}

// Open starts a log. host replaces %h in the name of the file. Without a file, lines go to stderr. The log is usable
// after an error, too: if the file cannot be opened, lines go to stderr, and Reopen tries the file again.
func Open(cfg config.Log, host string, stderr io.Writer) (*Log, error) {
	l := &Log{host: host}
	l.stderr = &outlet{w: stderr, total: &l.lost}
	err := l.Apply(cfg)
	if err != nil {
		without := cfg
		without.File = ""
		_ = l.Apply(without) // it has no file to fail with
		l.cfg = cfg
	}
	return l, err
}

// Logger writes to the log, also after changes of its configuration.
func (l *Log) Logger() *slog.Logger { return slog.New(&handler{log: l}) }

// Apply puts cfg in force. If a new file cannot be opened, nothing changes.
func (l *Log) Apply(cfg config.Log) error {
	apply, _, err := l.Prepare(cfg)
	if err == nil {
		apply()
	}
	return err
}

// Prepare opens the file of cfg and returns functions to apply or discard cfg; until then nothing changes. After a call
// without an error, the caller must call one of them. discard closes the file again.
func (l *Log) Prepare(cfg config.Log) (apply, discard func(), err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	path := cfg.Path(l.host)
	another := path != l.path || l.inner == nil
	var f *os.File
	if another {
		if f, err = open(path); err != nil {
			return nil, nil, err
		}
	}
	apply = func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if another {
			l.use(f, path)
		}
		l.cfg = cfg
		l.level.Set(cfg.Level())
		l.build()
	}
	discard = func() {
		if f != nil {
			f.Close()
		}
	}
	return apply, discard, nil
}

// Reopen closes the file and opens it again under its name, after a log was moved. If that fails, lines continue to go
// to the old file.
func (l *Log) Reopen() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	path := l.cfg.Path(l.host)
	if path == "" {
		return nil
	}
	f, err := open(path)
	if err != nil {
		return err
	}
	l.use(f, path)
	l.build()
	return nil
}

// Starting says that the daemon starts, or that it has started. Until then warnings of all types are written, because
// they appear once, and say how a start differs from the configuration. Many files for Spread select only PRINT and
// EXIT.
func (l *Log) Starting(on bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.start = on
}

// Level is the lowest level that is written. Errors are always written. The caller may set it; the next Apply sets it,
// too.
func (l *Log) Level() *slog.LevelVar { return &l.level }

// Lost counts the lines that were dropped because the log was blocked.
func (l *Log) Lost() uint64 { return l.lost.Load() }

// Chown changes the owner of the file, so that this user can open it again. Without a regular file it does nothing:
// devices belong to the system.
func (l *Log) Chown(uid, gid int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.file == nil {
		return nil
	}
	if info, err := l.file.Stat(); err != nil || !info.Mode().IsRegular() {
		return err
	}
	return l.file.Chown(uid, gid)
}

// Close waits for the last lines, a second at most, and closes the file. Later lines go to standard error.
func (l *Log) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	written := l.out.flush(farewell)
	if l.file == nil {
		return nil
	}
	var err error
	if written {
		err = l.file.Close()
	} // else a write is still under way; the file is closed when the process ends
	l.file, l.path = nil, ""
	l.cfg.File = ""
	l.build()
	return err
}

// open opens a file to append to; nil, which means standard error, if path is empty.
func open(path string) (*os.File, error) {
	if path == "" {
		return nil, nil
	}
	if f := standard(path); f != nil {
		return f, nil
	}
	mode := os.O_WRONLY
	if info, err := os.Stat(path); err == nil && info.Mode()&fs.ModeNamedPipe != 0 {
		mode = os.O_RDWR // opening only to write would wait for a reader
	}
	f, err := os.OpenFile(path, mode|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return nil, fmt.Errorf("open the log (EventLogFile, --log-file): %w", err)
	}
	return f, nil
}

// use makes f the file in use. The lock is held.
func (l *Log) use(f *os.File, path string) {
	if old := l.file; old != nil {
		if l.out.flush(patience) {
			old.Close()
		} else {
			go func(out *outlet) {
				for !out.flush(farewell) {
				}
				old.Close()
			}(l.out)
		}
	}
	l.file, l.path = f, path
}

// build makes the handler for the file in use. The lock is held.
func (l *Log) build() {
	switch {
	case l.file == nil:
		l.out = l.stderr
	case l.out == nil || l.out.w != io.Writer(l.file):
		l.out = &outlet{w: l.file, total: &l.lost}
	}
	cfg, w := l.cfg, l.out.w
	l.inner = newHandler(cfg, isTerminal(w), l.out, &l.stamp)
	l.out.setNotice(func(lost int) []byte {
		var b bytes.Buffer
		var at stamper
		h := newHandler(cfg, isTerminal(w), &b, &at)
		at.now = time.Now()
		r := slog.NewRecord(at.now, slog.LevelWarn, "log lines lost: writing to the log took too long; check its disk, or the program that reads the log", 0)
		r.AddAttrs(slog.Int("lines", lost), slog.String("event", Status))
		_ = h.Handle(context.Background(), r) // into memory
		return b.Bytes()
	})
}

// newHandler writes lines to w in the format of cfg. Times at the beginning of lines come from at.
func newHandler(cfg config.Log, terminal bool, w io.Writer, at *stamper) slog.Handler {
	o := &slog.HandlerOptions{Level: slog.LevelDebug - 100} // wanted has checked the level before
	switch {
	case cfg.TimeStamp:
		*at = stamper{w: w, format: cfg.TimeFormat, precise: cfg.Precise}
		o.ReplaceAttr = func(groups []string, a slog.Attr) slog.Attr {
			if len(groups) == 0 && a.Key == slog.TimeKey {
				return slog.Attr{} // it is at the beginning of the line
			}
			return a
		}
		return slog.NewTextHandler(at, o)
	case terminal:
		return slog.NewTextHandler(w, o)
	}
	o.ReplaceAttr = func(_ []string, a slog.Attr) slog.Attr {
		if a.Value.Kind() == slog.KindDuration { // a number would lack its unit
			a.Value = slog.StringValue(a.Value.Duration().String())
		}
		return a
	}
	return slog.NewJSONHandler(termsafe.Writer(w), o) // the handler writes a line with one Write
}

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// wanted reports whether a line is written. Errors always are, and so is the end of a daemon.
func (l *Log) wanted(level slog.Level, event string) bool {
	if level >= slog.LevelError {
		return true
	}
	isSelected := l.cfg.Flags == nil || slices.Contains(l.cfg.Flags, event)
	return level >= l.level.Level() && (isSelected || event == Print || l.start && level >= slog.LevelWarn)
}

// stamper adds the time at the beginning of each line. The text handler writes a line with one Write, under the lock of
// the log.
type stamper struct {
	w       io.Writer
	format  string
	precise bool
	now     time.Time // of the line being written
	buf     []byte
}

func (s *stamper) Write(line []byte) (int, error) {
	s.buf = append(s.buf[:0], '[') // operators of Spread know the time in brackets
	s.buf = append(s.buf, stamp(s.now, s.format, s.precise)...)
	s.buf = append(append(s.buf, "] "...), line...)
	if _, err := s.w.Write(s.buf); err != nil {
		return 0, err
	}
	return len(line), nil
}

// stamp is a time in a format of strftime. Precise adds microseconds: to the seconds if the format ends in them (%S or
// %s), otherwise to the seconds since 1970, which follow the time. The log adds brackets around it. A format with
// brackets of its own, as in many files for Spread, gets no second pair.
func stamp(t time.Time, format string, precise bool) string {
	if inner, ok := strings.CutPrefix(format, "["); ok {
		if inner, ok = strings.CutSuffix(inner, "]"); ok {
			format = inner
		}
	}
	format = cmp.Or(format, builtinFormat)
	text := timefmt.Format(t, format)
	if !precise {
		return text
	}
	if !strings.HasSuffix(format, "%S") && !strings.HasSuffix(format, "%s") {
		text += fmt.Sprintf(" %d", t.Unix())
	}
	return fmt.Sprintf("%s.%06d", text, t.Nanosecond()/1000)
}

// handler is the log's slog handler. It keeps the effects of With, and applies them to the present handler at each
// line, because that one may change.
type handler struct {
	log *Log
	add []func(slog.Handler) slog.Handler
}

// Enabled implements slog.Handler. Handle checks the type of event.
func (h *handler) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelError || level >= h.log.level.Level()
}

// Handle implements slog.Handler.
func (h *handler) Handle(ctx context.Context, r slog.Record) error {
	event := Type(r.Message)
	l := h.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.wanted(r.Level, event) {
		return nil
	}
	inner := l.inner
	for _, add := range h.add {
		inner = add(inner)
	}
	r = r.Clone()
	r.AddAttrs(slog.String("event", event))
	l.stamp.now = r.Time
	return inner.Handle(ctx, r)
}

// IsText reports whether the log has text at present, and not JSON. Package setup asks for that.
func (h *handler) IsText() bool {
	h.log.mu.Lock()
	defer h.log.mu.Unlock()
	_, ok := h.log.inner.(*slog.TextHandler)
	return ok
}

// WithAttrs implements slog.Handler.
func (h *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return h.with(func(inner slog.Handler) slog.Handler { return inner.WithAttrs(attrs) })
}

// WithGroup implements slog.Handler.
func (h *handler) WithGroup(name string) slog.Handler {
	return h.with(func(inner slog.Handler) slog.Handler { return inner.WithGroup(name) })
}

func (h *handler) with(add func(slog.Handler) slog.Handler) slog.Handler {
	return &handler{log: h.log, add: append(slices.Clip(h.add), add)}
}
