// SPDX-License-Identifier: Apache-2.0

//go:build !windows

package main

import (
	"encoding/json"
	"io"
	"net/http"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode"

	"evensong/client"
	"evensong/daemon"
	"evensong/internal/admin/api"
	"evensong/internal/admin/history"
	"evensong/internal/testing/testcluster"
	"evensong/internal/testing/testdaemon"
	"evensong/internal/testing/testtext"
	"evensong/internal/testing/testwait"
)

// What names and messages can have to harm a terminal or a page: marks for the direction of text, HTML, terminal codes.
const (
	hostileName = "\u202e<b>\u200f"
	hostileText = "\x1b[2J\u009b31m" + hostileName
)

// checkPlain requires an output with the hostile text, but without codes that a terminal obeys.
func checkPlain(t *testing.T, command []string, out string) {
	t.Helper()
	if !strings.Contains(out, "<b>") && !strings.Contains(out, `\u003cb\u003e`) {
		t.Errorf("%q: no hostile text in %q", command, out)
	}
	for _, r := range out {
		if !unicode.IsPrint(r) && r != '\n' && r != '\t' {
			t.Errorf("%q printed %U: %q", command, r, out)
			return
		}
	}
}

// TestTextsInGroupsStayText: another member has a hostile name and sends a hostile message.
func TestTextsInGroupsStayText(t *testing.T) {
	ctx := testwait.Context(t)
	addr := testdaemon.Listening(t, daemon.Config{})
	t.Setenv(envServer, "evensong://"+addr)
	group := "room" + hostileName
	eve, err := client.Dial(ctx, "evensong://"+addr, client.WithName("eve"+hostileName))
	if err != nil {
		t.Fatal(err)
	}
	defer eve.Close()
	if err := eve.Join(ctx, group); err != nil {
		t.Fatal(err)
	}
	await := func(is func(client.Event) bool) {
		t.Helper()
		for ev, err := range eve.Events(ctx) {
			if err != nil {
				t.Fatal(err)
			}
			if is(ev) {
				return
			}
		}
	}
	members := func(n int) func(client.Event) bool {
		return func(ev client.Event) bool { v, ok := ev.(*client.View); return ok && len(v.Members) == n }
	}
	await(members(1))
	for _, row := range []struct {
		command []string
		typed   string
	}{
		{[]string{"sub", "--views", "--count", "1", group}, ""},
		{[]string{"sub", "--views", "--count", "1", "-o", "json", group}, ""},
		{[]string{"join", group}, ""},
		{[]string{"user"}, "j " + group + "\n"},
	} {
		in, keys := io.Pipe()
		out := &testtext.Buffer{}
		done := make(chan int, 1)
		go func() { done <- run(append([]string{"evensong"}, row.command...), in, out, out) }()
		if row.typed != "" {
			io.WriteString(keys, row.typed)
		}
		await(members(2))
		if err := eve.Multicast(ctx, client.Agreed, 0, []byte(hostileText), group); err != nil {
			t.Fatal(err)
		}
		await(func(ev client.Event) bool { _, ok := ev.(*client.Message); return ok })
		keys.Close()
		if code := <-done; code != 0 {
			t.Errorf("%q: exit status %d", row.command, code)
		}
		checkPlain(t, row.command, out.String())
		await(members(1))
	}
	for _, command := range [][]string{{"groups", "-s", "evensong://" + addr}, {"groups", "-s", addr, "-o", "json"}, {"groups", "-s", addr, group}} {
		code, out, stderr := evensong(command...)
		if code != 0 || stderr != "" {
			t.Errorf("%q: %d %s", command, code, stderr)
		}
		checkPlain(t, command, out)
	}
}

// hostile sets all texts in a value to hostile ones. Lists get an element.
func hostile(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		hostile(v.Elem())
	case reflect.Struct:
		if v.Type() != reflect.TypeFor[time.Time]() {
			for i := range v.NumField() {
				hostile(v.Field(i))
			}
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		hostile(v.Index(0))
	case reflect.String:
		v.SetString("x" + hostileText)
	default:
	}
}

func hostileAnswer[T any]() *T {
	answer := new(T)
	hostile(reflect.ValueOf(answer).Elem())
	return answer
}

// TestTextsOfDaemonsStayText: the daemon that operators ask answers with hostile texts.
func TestTextsOfDaemonsStayText(t *testing.T) {
	dir := testcluster.ShortDir(t)
	sessions, groups := hostileAnswer[api.SessionPage](), hostileAnswer[api.GroupPage]()
	sessions.Next, groups.Next = 0, ""
	events := hostileAnswer[history.Page]()
	events.Events[0].Kind = history.Membership
	answers := map[string]any{
		"/v1/status": hostileAnswer[api.Status](), "/v1/members": hostileAnswer[api.Members](),
		"/v1/groups": groups, "/v1/groups/g": hostileAnswer[api.Group](), "/v1/sessions": sessions,
		"/v1/events": events, "/v1/set": hostileAnswer[api.Settings](),
		"/v1/reload": hostileAnswer[api.Reloaded](),
	}
	socket := filepath.Join(dir, "a-4803.admin")
	serveAdmin(t, socket, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if a := answers[r.URL.Path]; a != nil {
			json.NewEncoder(w).Encode(a)
			return
		}
		w.WriteHeader(http.StatusNotFound)
		json.NewEncoder(w).Encode(map[string]string{"code": "not-found", "error": "there is no " + hostileText})
	})
	for _, command := range []string{"members", "members -o json", "groups", "groups -o json", "groups g", "groups unknown",
		"status", "status -o json", "status --long", "monitor sessions", "monitor sessions -o json", "set", "monitor reload",
		"events", "events -o json", "explain", "explain -o json", "data voters"} {
		args := append(strings.Fields(command), "--admin", socket, "--runtime-dir", dir)
		_, out, stderr := evensong(args...)
		checkPlain(t, args, out+stderr)
	}
}
