// SPDX-License-Identifier: Apache-2.0

package host

import (
	"bytes"
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/proto/evs"
)

func TestNotesAreLimitedByText(t *testing.T) {
	var out bytes.Buffer
	var stats Stats
	n := newNotes(slog.New(slog.NewTextHandler(&out, nil)), &stats)
	go n.run()
	for i := range 50 {
		n.note(time.Duration(i), slog.LevelWarn, "flood", slog.Int("ring", i))
		if i < 3 {
			n.note(time.Duration(i), slog.LevelInfo, "rare")
		}
		n.note(time.Duration(i), slog.LevelDebug, "not wanted")
	}
	n.note(notePause+50, slog.LevelWarn, "flood", slog.Int("ring", 99))
	n.close()
	for text, want := range map[string]int{"msg=flood": noteBurst + 1, "msg=rare": 3, "not wanted": 0, `text=flood lines=30`: 1, "ring=99": 1} {
		if got := strings.Count(out.String(), text); got != want {
			t.Errorf("%q: %d lines, want %d", text, got, want)
		}
	}
	if got := stats.NotesSuppressed.Load(); got != 30 {
		t.Errorf("NotesSuppressed = %d, want 30", got)
	}
}

// TestNotesForEver: a text that repeats all day gives few lines.
func TestNotesForEver(t *testing.T) {
	for every, most := range map[time.Duration]int{100 * time.Millisecond: 100, 5 * time.Second: 100, time.Minute: 24 * 60} {
		var out bytes.Buffer
		var stats Stats
		n := newNotes(slog.New(slog.NewTextHandler(&out, nil)), &stats)
		n.queue = make(chan slog.Record, 2000)
		for now := time.Duration(0); now < 24*time.Hour; now += every {
			n.note(now, slog.LevelWarn, "flood")
		}
		if lines := len(n.queue); lines > most || every == time.Minute && lines < most {
			t.Errorf("every %v: %d lines a day", every, lines)
		}
		// After a quiet time each line counts again.
		before := len(n.queue)
		for i := range 3 {
			n.note(25*time.Hour+time.Duration(i), slog.LevelWarn, "flood")
		}
		if lines := len(n.queue) - before; lines < 3 || lines > 4 {
			t.Errorf("every %v: %d lines after a quiet time, want 3 and a sum", every, lines)
		}
	}
}

// stuck is a log that blocks until until is closed.
type stuck struct {
	until chan struct{}
	got   *bytes.Buffer
}

func (s stuck) Write(b []byte) (int, error) {
	<-s.until
	return s.got.Write(b)
}

func TestSlowLogLosesLinesNotTime(t *testing.T) { synctest.Test(t, testSlowLog) }

func testSlowLog(t *testing.T) {
	var stats Stats
	s := stuck{make(chan struct{}), &bytes.Buffer{}}
	n := newNotes(slog.New(slog.NewTextHandler(s, nil)), &stats)
	go n.run()
	for i := range noteQueue + 100 {
		n.note(0, slog.LevelInfo, strings.Repeat("x", i))
	}
	if stats.NotesLost.Load() < 99 {
		t.Errorf("NotesLost = %d", stats.NotesLost.Load())
	}
	n.close() // though nothing is written
	select {
	case <-n.done:
		t.Error("the log was not stuck")
	default:
	}
	close(s.until)
	<-n.done
	if !strings.Contains(s.got.String(), `msg="log lines lost: writing to the log took too long; check its disk, or the program that reads the log" lines=`+strconv.FormatUint(stats.NotesLost.Load(), 10)) {
		t.Error("no line says that lines are lost")
	}
}

func TestNotesOfTheMachine(t *testing.T) {
	var out bytes.Buffer
	cfg := local(LoopAuto)
	cfg.Logger = slog.New(slog.NewTextHandler(&out, nil))
	h := start(t, cfg, &echo{})
	if err := h.Close(); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(out.String(), "level=INFO msg=started proc=echo") {
		t.Errorf("log: %s", out.String())
	}
	var c core
	defer func() {
		if recover() == nil {
			t.Error("a note without level went through")
		}
	}()
	c.noteOf(&evs.Note{Text: "?"})
}
