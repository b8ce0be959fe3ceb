// SPDX-License-Identifier: Apache-2.0

package history

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"evensong/internal/testing/testtext"
)

// texts are the events that a query finds.
func texts(t *testing.T, l *Log, q Query) (out []string) {
	t.Helper()
	p, _ := l.Page(q)
	for _, raw := range p.Events {
		var e Event
		if err := json.Unmarshal(raw, &e); err != nil {
			t.Fatal(err)
		}
		out = append(out, e.Text)
	}
	return out
}

// record writes events with one run of a daemon.
func record(path string, list ...*Event) *Log {
	l := Open("a", path, slog.New(slog.DiscardHandler))
	go l.Run()
	for _, e := range list {
		l.Add(e)
	}
	l.Close()
	<-l.done // Close does not wait for a slow disk
	return l
}

func TestRestart(t *testing.T) {
	path := filepath.Join(t.TempDir(), FileName)
	l := record(path, &Event{Kind: Start, Text: "1"}, &Event{Kind: Group, Group: `a"b`, Text: "2"})
	if !l.Unclean() {
		t.Error("a run without an end counts as shut down")
	}
	record(path, &Event{Kind: Start, Text: "3"}, &Event{Kind: Stop, Text: "4", Reason: `"group":"a"`})
	f, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(f, `12345678 {"id":9`) // torn by a crash
	f.Close()
	l = record(path, &Event{Kind: Group, Group: "a", Text: "5"})
	if l.Unclean() {
		t.Error("a run that ended counts as crashed")
	}
	l = record(path)
	all := texts(t, l, Query{Limit: 10})
	if want := []string{"1", "2", "3", "4", "5"}; !slices.Equal(all, want) {
		t.Fatalf("got %q, want %q", all, want)
	}
	for group, want := range map[string]string{`a"b`: "2", "a": "5", "b": ""} {
		if got := strings.Join(texts(t, l, Query{Limit: 10, Group: group}), " "); got != want {
			t.Errorf("group %s: got %q, want %q", group, got, want)
		}
	}
	if got := texts(t, l, Query{Limit: 2}); !slices.Equal(got, all[3:]) {
		t.Errorf("the newest two are %q", got)
	}
	var pages []string
	for after := uint64(0); ; {
		p, _ := l.Page(Query{After: &after, Limit: 2})
		if len(p.Events) == 0 {
			break
		}
		pages = append(pages, texts(t, l, Query{After: &after, Limit: 2})...)
		after = p.Next
	}
	if !slices.Equal(pages, all) {
		t.Errorf("all pages together are %q", pages)
	}
}

// Groups that change all the time do not remove the events of the daemon, and the file stays within its limit.
func TestLimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), FileName)
	l := Open("a", path, slog.New(slog.DiscardHandler))
	go l.Run()
	l.Add(&Event{Kind: Start, Text: "first"})
	long := strings.Repeat("x", 10_000)
	for range 600 {
		l.Add(&Event{Kind: Group, Text: long})
	}
	l.Close()
	<-l.done
	info, err := os.Stat(path)
	if err != nil || info.Size() > fileBytes+2*shelfBytes {
		t.Errorf("%v, %v", info, err)
	}
	l = record(path)
	if got := texts(t, l, Query{After: new(uint64(0)), Limit: 1}); got[0] != "first" {
		t.Errorf("the first event is %.20q", got[0])
	}
	if n := len(l.shelves[1].entries); n > shelfBytes/len(long) {
		t.Errorf("%d long events", n)
	}
}

// No caller waits for a disk: events that do not fit are counted.
func TestSlowDisk(t *testing.T) { synctest.Test(t, testSlowDisk) }

func testSlowDisk(t *testing.T) {
	l := Open("a", "", slog.New(slog.DiscardHandler))
	for i := range queueEvents + 5 { // before Run stores them
		l.Add(&Event{Kind: Stall, Text: fmt.Sprint(i)})
	}
	go l.Run()
	l.Close()
	got := texts(t, l, Query{Limit: 2000})
	if want := "5 events were not recorded, because the disk was too slow"; len(got) != queueEvents+1 || got[queueEvents] != want {
		t.Errorf("%d events, the last one is %q", len(got), got[len(got)-1])
	}
}

// IDs rise also if the clock is set back.
func TestClockSetBack(t *testing.T) {
	l := record("", &Event{Kind: Start, Text: "1", Time: time.Unix(2000, 0)}, &Event{Kind: Stop, Text: "2", Time: time.Unix(1000, 0)})
	if got := texts(t, l, Query{Limit: 2}); !slices.Equal(got, []string{"1", "2"}) {
		t.Errorf("got %q", got)
	}
}

// A file of another release stays as it is.
func TestOtherFormat(t *testing.T) {
	path := filepath.Join(t.TempDir(), FileName)
	const other = "evensong events 2\nsomething\n"
	testtext.WriteFile(t, path, other)
	record(path, &Event{Kind: Start})
	if b, err := os.ReadFile(path); string(b) != other || err != nil {
		t.Errorf("%q, %v", b, err)
	}
}
