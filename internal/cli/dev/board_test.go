// SPDX-License-Identifier: Apache-2.0

package dev

import (
	"slices"
	"strings"
	"testing"

	"evensong/client"
)

// TestBoard: each message appears once, after the talkers that received it. It waits for those that still can.
func TestBoard(t *testing.T) {
	var out strings.Builder
	b := &board{p: &printer{w: &out}, paused: func(int) bool { return false }}
	for i, name := range names {
		b.enter(i, "#"+talkers[i]+"#"+name, i)
	}
	view := func(n uint32, members ...string) *client.View {
		v := &client.View{ID: client.ViewID{n}}
		for _, m := range members {
			name, daemon, _ := strings.Cut(m, "@")
			v.Members = append(v.Members, "#"+name+"#"+daemon)
		}
		return v
	}
	all, two, one := view(1, "ada@a", "ben@b", "cem@c"), view(2, "ada@a", "ben@b"), view(3, "cem@c")
	before := func(count int, digest uint64) chapter {
		return chapter{from: all.ID, came: "ada ben", count: count, digest: digest}
	}
	for _, row := range []struct {
		what string
		do   func()
		want string
	}{
		{"all receive", func() {
			b.message(0, all, "ada", "hello")
			b.message(1, all, "ada", "hello")
			b.message(2, all, "ada", "hello")
		}, "ada ben cem  ada: hello\n"},
		{"cem still can", func() { b.message(0, all, "ben", "cut"); b.message(1, all, "ben", "cut") }, ""},
		{"cem has moved on", func() { b.view(2, one, chapter{from: all.ID, came: "cem"}) },
			"ada ben      ben: cut\n        cem  new view: cem@c\n"},
		{"cem joins ada and ben, and is first", func() {
			b.view(2, view(5, "ada@a", "ben@b", "cem@c"), chapter{})
			b.message(0, two, "ada", "before")
			b.message(1, two, "ada", "before")
			b.view(0, view(5, "ada@a", "ben@b", "cem@c"), chapter{})
			b.view(1, view(5, "ada@a", "ben@b", "cem@c"), chapter{})
		}, "ada ben      ada: before\nada ben cem  new view: ada@a, ben@b, cem@c\n"},
		{"the other side", func() { b.view(0, two, before(2, 7)); b.view(1, two, before(2, 7)) },
			"ada ben      new view: ada@a, ben@b, after the same 2 messages\n"},
		{"a fault", func() {
			b.view(0, view(4, "ada@a", "ben@b"), before(2, 7))
			b.view(1, view(4, "ada@a", "ben@b"), before(2, 8))
		},
			"ada ben      new view: ada@a, ben@b, after DIFFERENT messages. Please report this bug\n"},
		{"ben loses its session", func() { b.message(0, two, "ada", "alone"); b.leave(1) }, "ada          ada: alone\n"},
	} {
		out.Reset()
		if row.do(); out.String() != row.want {
			t.Errorf("%s:\n%s\nwant\n%s", row.what, out.String(), row.want)
		}
	}
}

// TestWrap: lines break between words, but not on a screen that is too narrow for that.
func TestWrap(t *testing.T) {
	for _, row := range []struct {
		width int
		text  string
		want  []string
	}{
		{0, "no screen, so no limit to the length of a line", []string{"no screen, so no limit to the length of a line"}},
		{20, "exactly twenty chars and more", []string{"exactly twenty chars", "and more"}},
		{20, "a http://127.0.0.1:40000/#token b", []string{"a", "http://127.0.0.1:40000/#token", "b"}},
	} {
		if got := wrap(row.text, row.width); !slices.Equal(got, row.want) {
			t.Errorf("%d, %q: %q, want %q", row.width, row.text, got, row.want)
		}
	}
}
