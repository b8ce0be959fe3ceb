// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"bufio"
	"context"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"evensong/internal/admin/api"
	"evensong/internal/admin/history"
)

// Operators read the history in pages, or follow it. Their commands are part of it.
func TestEvents(t *testing.T) {
	r := newRig(t, false, false)
	l := history.Open("a", "", slog.New(slog.DiscardHandler))
	r.server.cfg.Events = l
	go l.Run()
	t.Cleanup(l.Close)
	c := r.client("")
	if _, err := c.Set(t.Context(), api.Settings{LogLevel: "debug"}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Terminate(t.Context()); err == nil {
		t.Fatal("a dangerous command is permitted")
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	q, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://evensong/v1/events?after=0", nil)
	q.Header.Set("Accept", "text/event-stream")
	a, err := c.http.Do(q)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Body.Close()
	lines := bufio.NewScanner(a.Body)
	next := func(want string) {
		t.Helper()
		for lines.Scan() {
			if data, ok := strings.CutPrefix(lines.Text(), "data: "); ok {
				if !strings.Contains(data, want) {
					t.Errorf("the stream has %s, want %s", data, want)
				}
				return
			}
		}
		t.Fatalf("the stream ended before %s: %v", want, lines.Err())
	}
	next(`"command":"set log level debug"`)
	next(`"result":"refused"`)
	l.Add(&history.Event{Kind: history.Group, Group: "chat", Text: "later"})
	next(`"text":"later"`)

	all, err := c.Events(t.Context(), history.Query{After: new(uint64(0)), Limit: 10})
	if err != nil || len(all.Events) != 3 || all.Daemon != "a" || all.Events[2].ID != all.Next {
		t.Errorf("%+v, %v", all, err)
	}
	chat, err := c.Events(t.Context(), history.Query{Limit: 10, Group: "chat"})
	if err != nil || len(chat.Events) != 1 || chat.Events[0].Text != "later" {
		t.Errorf("%+v, %v", chat, err)
	}
	l.Add(&history.Event{Kind: history.Stop, Text: "the end"})
	l.Close()
	next("the end")
	for lines.Scan() {
	}
	if lines.Err() != nil {
		t.Errorf("the stream did not end with the daemon: %v", lines.Err())
	}
}
